// Holds back the replies of an OPFS worker until it knows that the database's files still exist.
//
// `Clear-Site-Data` and the browser's settings delete files that are open, and their handles continue to work.

import type { OpfsStorage } from "./opfs.js";
import { monotonicMs } from "./timers.js";

/** A reply that follows no flush may rely on a check of this age. A check takes longer than a short query. */
const CHECK_AGE_MS_MAX = 5;

export class CheckedReplies {
  readonly #held: (() => void)[] = [];
  #checking: Promise<void> | undefined;
  #checkedAt = -Infinity;
  #isDeleted = false;

  /** After `onDeleted`, no reply is sent. */
  constructor(
    private readonly storage: OpfsStorage,
    private readonly onDeleted: () => void,
  ) {
    for (const slot of storage.slots) {
      const flush = slot.flush.bind(slot);
      slot.flush = () => ((this.#checkedAt = -Infinity), flush());
    }
  }

  /** Calls `post`, in the order of these calls. */
  send(post: () => void): void {
    if (this.#isDeleted) return;
    if (!this.#checking && monotonicMs() - this.#checkedAt < CHECK_AGE_MS_MAX) return post();
    this.#held.push(post);
    this.#checking ??= this.#check();
  }

  /** Waits until no reply is held back. */
  async drained(): Promise<void> {
    await this.#checking;
  }

  async #check(): Promise<void> {
    while (this.#held.length > 0) {
      // The check covers only the flushes before its start.
      const posts = this.#held.splice(0);
      this.#checkedAt = monotonicMs();
      this.#isDeleted = !(await this.storage.exists());
      if (this.#isDeleted) return this.onDeleted();
      for (const post of posts) post();
    }
    this.#checking = undefined;
  }
}

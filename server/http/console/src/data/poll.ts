// Periodic queries. Each has at most one request in flight, and keeps its last result while requests fail.

import { useEffect, useState } from "preact/hooks";
import { type Client, toError, useClient } from "./client";

/** The listener closes a pooled session after two idle seconds, so a longer interval would log in each time. */
export const POLL_MS = 2000;
const LATE_MS = 5000;
/** Longer than a follower waits for a leader, so that the follower's own error arrives. */
const TIMEOUT_MS = 15_000;

export interface Polled<T> {
  data?: T;
  /** The error of the latest request. */
  error?: Error;
  /** Whether the current request has been waiting for several seconds. */
  isLate?: boolean;
  refresh: () => void;
}

export type Load<T> = (client: Client, signal: AbortSignal) => Promise<T>;

/** Calls `load` now and then repeatedly. In a hidden tab it pauses, unless `inBackground` is set. */
export function usePoll<T>(load: Load<T>, { intervalMs = POLL_MS, inBackground = false } = {}): Polled<T> {
  const client = useClient();
  const [state, setState] = useState<Omit<Polled<T>, "refresh">>({});
  const [refreshes, setRefreshes] = useState(0);

  useEffect(() => {
    const stop = new AbortController();
    let timer: number | undefined;
    const request = async () => {
      const late = setTimeout(() => setState((old) => ({ ...old, isLate: true })), LATE_MS);
      const timeout = AbortSignal.timeout(TIMEOUT_MS);
      try {
        const data = await load(client, AbortSignal.any([stop.signal, timeout]));
        if (!stop.signal.aborted) setState({ data });
      } catch (thrown) {
        const error = timeout.aborted ? new Error(`no response within ${TIMEOUT_MS / 1000} seconds`) : toError(thrown);
        if (!stop.signal.aborted) setState(({ data }) => ({ data, error }));
      } finally {
        clearTimeout(late);
      }
    };
    const poll = async (isFirst = false) => {
      const started = performance.now();
      if (isFirst || inBackground || !document.hidden) await request();
      // A slow query is followed by an equally long pause, so that the console never keeps a server busy.
      const elapsed = performance.now() - started;
      const pause = Math.max(intervalMs - elapsed, Math.min(elapsed, LATE_MS));
      if (!stop.signal.aborted) timer = window.setTimeout(() => void poll(), pause);
    };
    void poll(true);
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [client, load, intervalMs, inBackground, refreshes]);

  return { ...state, refresh: () => setRefreshes((count) => count + 1) };
}

// A request that the user starts with a button.

import { useState } from "preact/hooks";
import { toError } from "./client";

export function useAction<T>() {
  const [state, setState] = useState<{ isRunning?: boolean; result?: T; error?: Error }>({});
  const start = (work: () => Promise<T>) => {
    setState({ isRunning: true });
    work().then(
      (result) => setState({ result }),
      (thrown: unknown) => setState({ error: toError(thrown) }),
    );
  };
  return { ...state, start };
}

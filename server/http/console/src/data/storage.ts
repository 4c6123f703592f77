// Preferences in the browser's storage. A browser may block the storage; preferences are then not remembered.

type Area = "localStorage" | "sessionStorage";

export function load(area: Area, key: string): string | null {
  try {
    return window[area].getItem(`cairn.${key}`);
  } catch {
    return null;
  }
}

/** Stores a value, or removes it if it is null. */
export function store(area: Area, key: string, value: string | null) {
  try {
    if (value === null) window[area].removeItem(`cairn.${key}`);
    else window[area].setItem(`cairn.${key}`, value);
  } catch {
    // The preference lasts until the page is closed.
  }
}

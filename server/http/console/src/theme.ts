// The light and dark themes. The system's preference applies until the user chooses one.

import { createContext } from "preact";
import { useEffect, useState } from "preact/hooks";
import { load, store } from "./data/storage";

export type Theme = "light" | "dark";

/** Lets canvas charts redraw when the theme changes. */
export const ThemeContext = createContext<Theme>("light");

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");

function preferredTheme(): Theme {
  const chosen = load("localStorage", "theme");
  if (chosen === "light" || chosen === "dark") return chosen;
  return systemIsDark.matches ? "dark" : "light";
}

/** Applies the theme to the document, and returns it with a function that switches to the other one. */
export function useTheme(): [Theme, () => void] {
  const [theme, setTheme] = useState(preferredTheme);
  // Charts read the colours in their effects, which run before any effect of this hook.
  document.documentElement.dataset.theme = theme;
  useEffect(() => {
    const follow = () => setTheme(preferredTheme());
    systemIsDark.addEventListener("change", follow);
    return () => systemIsDark.removeEventListener("change", follow);
  }, []);
  const toggle = () => {
    const other = theme === "dark" ? "light" : "dark";
    store("localStorage", "theme", other);
    setTheme(other);
  };
  return [theme, toggle];
}

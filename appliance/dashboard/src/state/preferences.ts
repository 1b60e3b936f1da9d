// Language and theme follow the browser until the user chooses them. The dashboard stores nothing else in the browser.
import { Store } from "./store";

type Theme = "light" | "dark";

export const language = (localStorage.getItem("language") ?? navigator.language).startsWith("ja") ? "ja" : "en";

export function toggleLanguage() {
  localStorage.setItem("language", language === "ja" ? "en" : "ja");
  location.reload();
}

const darkSystem = matchMedia("(prefers-color-scheme: dark)");
export const themeStore = new Store<Theme>("light");

function applyTheme() {
  const chosen = localStorage.getItem("theme");
  const theme = (chosen ? chosen === "dark" : darkSystem.matches) ? "dark" : "light";
  document.documentElement.dataset.theme = theme;
  themeStore.set(theme);
}

export function toggleTheme() {
  localStorage.setItem("theme", themeStore.get() === "dark" ? "light" : "dark");
  applyTheme();
}

export function applyPreferences() {
  document.documentElement.lang = language;
  darkSystem.addEventListener("change", applyTheme);
  applyTheme();
}

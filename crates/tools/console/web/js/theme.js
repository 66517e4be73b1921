// The light or dark theme: the user's choice, or the setting of the device.

const KEY = "strom.theme";

const stored = () => {
  try {
    return localStorage.getItem(KEY);
  } catch {
    return null;
  }
};

const isDark = () => (stored() ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light")) === "dark";

export function applyTheme() {
  const theme = stored();
  if (theme) document.documentElement.dataset.theme = theme;
}

/** Switches between light and dark, and stores the choice. */
export function switchTheme() {
  const theme = isDark() ? "light" : "dark";
  document.documentElement.dataset.theme = theme;
  try {
    localStorage.setItem(KEY, theme);
  } catch {
    // Without local storage, the choice only lasts until the page is closed.
  }
}

import assert from "node:assert/strict";
import axe from "axe-core";

export const DESKTOP = { width: 1360, height: 850 };
const PHONE = { width: 390, height: 850 };

/** Fails if axe-core has a serious finding, or if the page is wider than the window. */
export async function inspect(user, name) {
  const { page } = user;
  await user.photograph(name);
  await user.photograph(`${name}-whole`, { fullPage: true });
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  const findings = await page.evaluate(async () => {
    const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false, elementRef: true });
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    // The page is live: an element that was removed during the run has no valid result.
    return serious.flatMap(({ id, nodes }) =>
      nodes.filter(({ element }) => element.isConnected).map(({ html }) => `${id}: ${html}`),
    );
  });
  assert.deepEqual(findings, [], `${name}: ${findings.join("\n")}`);
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is too wide`);
}

async function setLook({ page }, look) {
  const colorScheme = look === "dark" ? "dark" : "light";
  await page.setViewportSize(look === "phone" ? PHONE : DESKTOP);
  await page.emulateMedia({ colorScheme });
  await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
}

/** Opens a view, which must show the text and no error, and inspects it in each look: "light", "dark" or "phone". */
export async function showsView(user, view, text, looks) {
  await user.visit(view);
  await user.sees(text, user.main);
  await user.misses(user.main.locator("[role=alert]"));
  assert.doesNotMatch(await user.main.innerText(), /undefined|NaN|\[object/);
  assert.doesNotMatch(await user.main.innerText(), /`|\dT\d\d:\d\d:\d\d/, "a text for terminals");
  try {
    for (const look of looks) {
      await setLook(user, look);
      await inspect(user, `${view.replace(/\W+/g, "-")}-${look}`);
    }
  } finally {
    await setLook(user, "light");
  }
}

export async function switchesLanguageAndTheme(user) {
  await user.visit("overview");
  await user.press("Switch between light and dark");
  await user.press("日本語");
  await user.sees("サイトとリンク", user.page.locator("html[lang=ja][data-theme=dark]"));
  await user.photograph("overview-japanese", { fullPage: true });
  await user.page.evaluate(() => localStorage.removeItem("theme"));
  await user.press("English");
  await user.sees("Sites and links");
}

export async function navigatesOnAPhone(user) {
  await setLook(user, "phone");
  await user.press("Menu");
  const link = user.page.getByRole("link", { name: "Logs" });
  await link.click();
  await link.waitFor({ state: "hidden" });
  await user.sees("Logs", user.page.locator("h1"));
  await setLook(user, "light");
}

export async function worksByKeyboard(user) {
  const { keyboard } = user.page;
  const focused = user.page.locator(":focus");
  await user.visit("overview");
  await user.page.getByRole("link", { name: "Access" }).press("Enter");
  await user.sees("Access", user.page.locator("h1:focus"));
  await user.until(async () => {
    await keyboard.press("Tab");
    return (await focused.innerText()) === "Add user";
  });
  await keyboard.press("Enter");
  await user.dialog.locator("input:focus").waitFor();
  await inspect(user, "dialog");
  await keyboard.press("Escape");
  await user.misses(user.dialog);
  await user.sees("Add user", focused);
}

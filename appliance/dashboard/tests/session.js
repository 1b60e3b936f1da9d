import assert from "node:assert/strict";
import { inspect } from "./appearance.js";

export const newPassword = (password) => ({ "New password": password, "Repeat the password": password });

export async function setsUp(user, url, code, password) {
  await user.load(url);
  await user.fill({ "Setup code": "AAAA-AAAA-AAAA", ...newPassword(password) });
  await user.press("Create administrator");
  await user.sees("This setup code is wrong");
  await inspect(user, "setup");
  await user.fill({ "Setup code": code });
  await user.submit("Create administrator", user.main);
  await user.card("Next steps").getByRole("link").nth(2).waitFor();
  await user.sees("No links yet");
  await user.photograph("first-start");
  await user.submit("Close", user.card("Next steps"));
}

export async function signsIn(user, url, name, password) {
  await user.page.goto("about:blank");
  await user.page.context().clearCookies();
  await user.load(url);
  await user.fill({ "User name": name, Password: password });
  await user.submit("Sign in", user.main);
  await user.sees("Sites and links");
  assert.equal(await user.page.evaluate(() => document.cookie), "");
}

export async function signsOut(user) {
  await user.press("Sign out");
  await user.sees("Your session has ended");
  await user.page.reload();
  await user.fill({ "User name": "admin", Password: "not the password" });
  await user.press("Sign in");
  await user.sees("Wrong user name or password");
}

export async function changesOwnPassword(user, old, password) {
  await user.act("Change my password", user.page, { "Current password": old, ...newPassword(password) });
  await user.sees("Your session has ended");
}

export const loads = (user, url) => user.load(url);
export const sees = (user, text) => user.sees(text);

/** Proves that the policy blocks a request to another host, and that the tests notice the attempt. */
export async function cannotReach(user, url) {
  await assert.rejects(user.page.evaluate((url) => fetch(url, { mode: "no-cors" }), url));
  await user.until(() => user.takeIncidents().some((text) => /Content.Security.Policy/.test(text)));
  await user.page.reload();
  await user.sees("Overview");
  user.takeIncidents();
}

export async function findsNoAction(user, views) {
  for (const view of views) {
    await user.visit(view);
    await user.misses(user.main.locator("[role=alert]"));
    const buttons = await user.main.locator("button").allInnerTexts();
    assert.deepEqual(
      buttons.filter((label) => !["Previous", "Next", "Pause"].includes(label)),
      [],
      view,
    );
  }
}

/** Returns the status of a request with the cookie and the token of the page. */
export function forges(user, method, path) {
  return user.page.evaluate(
    async ([method, path]) => {
      const { csrf_token } = await (await fetch("/api/v5/dashboard/session")).json();
      return (await fetch(path, { method, headers: { "X-CSRF-Token": csrf_token } })).status;
    },
    [method, path],
  );
}

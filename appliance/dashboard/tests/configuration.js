import assert from "node:assert/strict";
import { inspect } from "./appearance.js";

/** Adds a key to [broker], first with a mistake, and applies it on trial. */
export async function triesSetting(user, key, value) {
  await user.visit("configuration");
  const editor = user.main.locator("textarea");
  const text = await editor.inputValue();
  const add = (line) => editor.fill(text.replace("[broker]\n", `[broker]\n${line}\n`));
  await add(`${key}x = ${value}`);
  await user.sees(new RegExp(`Line \\d+:.*${key}x`));
  await user.fill({ "Search all settings": key });
  await user.sees(`broker.${key}`, user.card("Reference"));
  await inspect(user, "configuration-error");
  await add(`${key} = ${value}`);
  await user.press("Review changes");
  await user.dialog.waitFor();
  assert.deepEqual(await user.dialog.locator("ins, del").allInnerTexts(), [`+ ${key} = ${value}`]);
  await inspect(user, "configuration-review");
  await user.submit("Apply", user.dialog);
  await user.sees(/reverted in [0-4] min \d+ s/);
  await user.photograph("configuration-trial");
}

export const endsTrial = (user, label) => user.submit(label, user.main);

export async function rollsBack(user, revision, removedLine) {
  await user.visit("configuration?tab=history");
  await user.press("Roll back", user.row(`Revision ${revision}`));
  await user.sees(removedLine, user.dialog.locator("del"));
  await user.fill({ "Revert unless confirmed within": { label: "No confirmation needed" } }, user.dialog);
  await user.submit("Roll back", user.dialog);
  await user.photograph("configuration-history");
}

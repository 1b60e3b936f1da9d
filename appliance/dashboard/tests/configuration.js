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

/** Presses "Skip" or "Use newest" for a node that has stopped at a revision. */
export const resolvesFailure = (user, label, node) => user.act(label, user.row(new RegExp(`^${node}Failed`)));

export async function beginsDraft(user, line, replacement) {
  await user.visit("configuration");
  const editor = user.main.locator("textarea");
  await editor.fill((await editor.inputValue()).replace(line, replacement));
}

/** Tries to apply a draft after somebody else has added a line, and then discards it. */
export async function losesStaleDraft(user, otherLine) {
  await user.sees("The configuration has changed meanwhile");
  await user.press("Review changes");
  await user.press("Apply", user.dialog);
  await user.sees(/revision/, user.dialog.locator("[role=alert]"));
  await user.photograph("configuration-stale");
  await user.press("Cancel", user.dialog);
  await user.press("Discard");
  await user.until(async () => (await user.main.locator("textarea").inputValue()).includes(otherLine));
}

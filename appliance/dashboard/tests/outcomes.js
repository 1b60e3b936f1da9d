// Steps that compare the answer to an action with what the node has done.

/** Publishes with QoS 0 from the test client, and returns the answer of the page. */
export async function publishes(user, topic) {
  const card = user.card("Publish");
  await user.fill({ Topic: topic, Payload: `to ${topic}` }, card);
  await user.press("Publish", card);
  await user.misses(card.locator("[aria-disabled=true]"));
  return card.locator("[role=alert]").or(user.page.locator(".toast")).innerText();
}

/** Replaces a text in the editor, applies it without a trial, and returns the text of the review. */
export async function appliesEdit(user, old, replacement) {
  await user.visit("configuration");
  const editor = user.main.locator("textarea");
  await editor.fill((await editor.inputValue()).replace(old, () => replacement));
  await user.press("Review changes");
  await user.fill({ "Revert unless confirmed within": { label: "No confirmation needed" } }, user.dialog);
  const review = await user.dialog.innerText();
  await user.submit("Apply", user.dialog);
  return review;
}

/** Waits for the text in the preview, before the rollback is confirmed. */
export async function confirmsRollback(user, revision, fields, preview) {
  await user.visit("configuration?tab=history");
  await user.press("Roll back", user.row(`Revision ${revision}`));
  await user.fill({ ...fields, "Revert unless confirmed within": { label: "No confirmation needed" } }, user.dialog);
  await user.sees(preview, user.dialog);
  await user.submit("Roll back", user.dialog);
}

export async function closesResult(user, pattern) {
  await user.sees(new RegExp(pattern, "s"), user.dialog);
  await user.submit("Close", user.dialog);
}

export async function revertsDespite(user, warning) {
  await user.visit("configuration");
  await user.sees(warning, user.main);
  await user.press("Revert now", user.main);
  await user.sees(warning, user.dialog);
  await user.photograph("configuration-stranded");
  await user.submit("Revert now", user.dialog);
}

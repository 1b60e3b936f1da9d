import assert from "node:assert/strict";

export async function findsLinkBehind(user, sender) {
  await user.visit("overview");
  const headline = user.card("Link furthest behind");
  await user.sees(
    new RegExp(`${sender} → .*Behind by\\d+ (min|h).*Waiting[\\d.]+ MiB.*Time to drain\\d.*Caught up at`),
    headline,
  );
  await user.sees(/Behind · \d.*drains in \d/s, user.card("Sites and links").locator("li", { hasText: sender }));
  const { y, height } = await headline.boundingBox();
  assert.ok(y >= 0 && y + height < user.page.viewportSize().height, "the answer is visible without scrolling");
}

export async function seesLinkDown(user, sender) {
  await user.visit("overview");
  await user.sees(/DownLast report .* ago/, user.card("Sites and links").locator("li", { hasText: sender }));
  await user.sees(new RegExp(`${sender} Away`), user.card("Gateways").locator("tbody tr:first-child"));
  await user.misses(user.row(sender, user.card("Links")));
  await user.photograph("link-down", { fullPage: true });
}

export async function settlesDeadLetter(user, label, category) {
  await user.visit("routes");
  await user.act(label, user.row(category, user.card("Dead letters")));
}

export async function changesLogLevel(user, node) {
  await user.visit("logs");
  await user.fill({ Node: { label: `Node ${node}` } });
  await user.act("Change level", user.main, { Level: { label: "debug" } });
  await user.sees("Minimum level: debug");
}

export async function findsLogLine(user, text) {
  await user.press("Pause");
  await user.press("Resume");
  await user.fill({ Search: text });
  await user.row(text).waitFor();
  await user.misses(user.row("posthouse_ready"));
  assert.equal(await user.main.locator("img").count(), 0);
}

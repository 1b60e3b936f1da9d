// Steps that compare each place that shows a verdict.

/** Waits until the flow, the overview and the fleet have this verdict for an origin, in this color. */
export async function seesVerdict(user, origin, title, tone) {
  for (const [view, card] of [
    ["receiver", "Path audit"],
    ["fleet", "Gateways"],
    ["overview", "Did everything arrive?"],
  ]) {
    await user.visit(view);
    await user.sees(
      new RegExp(`^${title}$`),
      user.row(new RegExp(`^${origin}`), user.card(card)).locator(`.badge.${tone}`),
    );
  }
  await user.sees(title, user.card("Did everything arrive?").locator(`header .badge.${tone}`));
}

/** Waits until neither the place of a gateway on the map nor its wire is green. */
export async function seesNoGreenOnMap(user, name, title) {
  await user.visit("overview");
  const branch = user.card("Sites and links").locator("li", { hasText: name }).last();
  await user.sees(title, branch);
  await user.misses(branch.locator(".good"));
}

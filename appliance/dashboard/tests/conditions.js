// Steps that compare the words, colors and numbers of the pages with the true state of nodes.

/** Waits until each card of a view matches its pattern. A card with the pattern null must be absent. */
export async function seesCards(user, view, patterns) {
  await user.visit(view);
  for (const [card, pattern] of Object.entries(patterns)) {
    if (pattern === null) await user.misses(user.card(card));
    else await user.sees(new RegExp(pattern, "s"), user.card(card));
  }
}

export async function missesText(user, view, pattern) {
  await user.visit(view);
  await user.until(async () => !new RegExp(pattern).test(await user.main.innerText()));
}

/** The list and the page of a gateway have the same word and color. */
export async function seesCondition(user, name, title, tone) {
  await user.visit("fleet", { search: name });
  await user.sees(title, user.row(name).locator(`.badge.${tone}`));
  await user.row(name).getByRole("link", { name }).click();
  await user.sees(title, user.card("Gateway").locator(`.badge.${tone}`));
}

/** Moves the pointer to the newest minute of a chart, and returns its legend. */
export async function pointsAtChart(user, name) {
  const chart = user.main.locator(".chart", { has: user.page.getByRole("img", { name }) });
  const area = chart.locator(".u-over");
  await area.hover({ position: { x: (await area.boundingBox()).width - 2, y: 20 } });
  await user.sees(/Time\d\d:\d\d/, chart);
  const legend = await chart.locator("dl").textContent();
  await user.page.mouse.move(0, 0);
  return legend;
}

/** Goes from the overview to a stopped rollout, and returns the copied command of its way back. */
export async function findsWayBack(user, group, addedLine) {
  await user.visit("overview");
  await user.main.getByRole("link", { name: `The rollout of ${group} has stopped` }).click();
  await user.sees(addedLine, user.card("Changes").locator("ins"));
  return user.copy("If the key is on the manager");
}

export async function actsIn(user, view, label) {
  await user.visit(view);
  await user.act(label);
}

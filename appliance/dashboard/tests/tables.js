/** Waits until the table of a card has exactly these rows. Each is a pattern for the first cells, joined by spaces. */
export async function seesRows(user, card, patterns) {
  await user.until(async () => {
    const rows = await user.card(card).locator("tbody tr").allInnerTexts();
    const matches = (row, index) => new RegExp(`^${patterns[index]}`).test(row.trim().replace(/\s+/g, " "));
    return rows.length === patterns.length && rows.every(matches);
  });
}

/** Enters a value that matches no row of a view, then one that matches the row with the text. */
export async function filters(user, view, label, value, text) {
  await user.visit(view);
  await user.row(text).waitFor();
  await user.fill({ [label]: "nothing" });
  await user.sees("Nothing matches this filter");
  await user.fill({ [label]: value });
  await user.row(text).waitFor();
}

// Steps that follow a task of an operator to its end, across pages.
import assert from "node:assert/strict";

const rowsOf = (user) => user.main.locator("[aria-busy=false] tbody tr");
const seesPage = (user, number) => user.sees(`Page ${number}`, user.main.locator("[aria-busy=false]"));

/** Presses the button of an action in the row with the text. */
export async function actsInRow(user, view, text, label, fields = {}) {
  await user.visit(view);
  await user.act(label, user.row(text), fields);
}

export async function seesBadge(user, view, text, title, tone) {
  await user.visit(view);
  await user.sees(new RegExp(`^${title}$`), user.row(text).locator(`.badge.${tone}`));
}

/** Opens a client on the second page of a search, and returns by each way back. */
export async function returnsToList(user, search) {
  await user.visit("clients");
  await user.fill({ "Client ID": search });
  await user.until(() => user.page.url().includes(search));
  await seesPage(user, 1);
  await user.press("Next");
  await seesPage(user, 2);
  const before = await rowsOf(user).allInnerTexts();
  const byLink = () => user.main.getByRole("link", { name: "All clients" }).click();
  for (const goBack of [
    () => user.page.goBack(),
    byLink,
    () => byLink().then(() => seesPage(user, 2).then(() => user.page.reload())),
  ]) {
    await rowsOf(user).getByRole("link").first().click();
    await user.card("Session").waitFor();
    await goBack();
    await seesPage(user, 2);
    assert.equal(await user.main.getByLabel("Client ID").inputValue(), search);
    assert.deepEqual(await rowsOf(user).allInnerTexts(), before);
  }
}

/** Removes the only row of the second page, and returns the number of rows that are then shown. */
export async function emptiesSecondPage(user, view) {
  await user.visit(view);
  await user.press("Next");
  await seesPage(user, 2);
  await user.act("Remove", user.main.locator("tbody tr:only-child"));
  await user.misses(user.main.locator(".pager"));
  await rowsOf(user).nth(1).waitFor(); // the pager is also missing while the first page loads
  return rowsOf(user).count();
}

export async function followsLink(user, view, name) {
  await user.visit(view);
  await user.main.getByRole("link", { name, exact: true }).first().click();
}

export async function connectsTestClient(user, clientid, name, password, filter) {
  await user.visit("mqtt");
  await user.fill({ "Client ID": clientid, "User name": name, Password: password });
  await user.submit("Connect", user.main);
  await user.fill({ "Topic filter": filter }, user.card("Subscribe"));
  await user.press("Subscribe");
  await user.sees("Unsubscribe");
}

export async function returnsToTestClient(user, payload) {
  await user.page.goBack();
  await user.row(payload, user.card("Received messages")).waitFor();
  await user.sees("Unsubscribe", user.card("Subscribe"));
}

/** Confirms a dialog that the node refuses, and returns the error. */
export async function isRefused(user, view, label, fields) {
  await user.visit(view);
  await user.press(label, user.main);
  await user.fill(fields, user.dialog);
  await user.press(label, user.dialog);
  const error = await user.dialog.locator("[role=alert]").innerText();
  await user.press("Cancel", user.dialog);
  return error;
}

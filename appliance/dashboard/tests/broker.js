import assert from "node:assert/strict";
import { inspect } from "./appearance.js";

export async function findsAndKicksFlood(user, clientid) {
  await user.visit("overview");
  await user.sees(clientid, user.card("Busiest client"));
  await user.fill({ Order: { label: "By bytes" } });
  await user.act("Kick", user.row(clientid, user.card("Top clients")));
}

export async function kicksAndBans(user, clientid) {
  await user.visit("clients", { id: clientid });
  await user.act("Kick", user.main, { "Also ban": true });
  await user.sees("Offline", user.card("Session"));
  await user.visit("access?tab=bans");
  await user.removeRow(clientid);
}

/** Reads the list of the clients with this prefix page by page, and returns their ids. */
export async function pagesThroughClients(user, prefix, pages) {
  await user.visit("clients", { search: prefix });
  const ids = [];
  for (let number = 1; number <= pages; number++) {
    if (number > 1) await user.press("Next");
    await user.sees(`Page ${number}`, user.main.locator("[aria-busy=false]"));
    await user.misses(user.main.locator(".card .notice"));
    ids.push(...(await user.main.locator("tbody a").allInnerTexts()));
  }
  await user.press("Previous");
  await user.sees(`Page ${pages - 1}`);
  return ids;
}

/** Follows a name through each view that shows it. `shown` is the name with its invisible characters replaced. */
export async function handlesHostileName(user, name, shown) {
  async function seesAsText(within) {
    await user.sees(shown, within);
    assert.equal(await user.page.locator(":is(main, dialog) :is(img, script)").count(), 0);
  }
  await user.visit("subscriptions?tab=topics");
  await seesAsText(user.main);
  await user.visit("retained");
  await user.press("Show", user.row(shown));
  await seesAsText(user.dialog.locator("pre"));
  await user.press("Close");
  await user.visit("clients");
  await user.fill({ "Client ID": name });
  await user.sees(shown, user.main.locator("tbody tr:only-child"));
  await user.row(shown).getByRole("link").click();
  await seesAsText(user.card("Subscriptions"));
  await seesAsText(user.card("Inflight"));
  await user.photograph("hostile");
  await user.act("Kick");
  await user.sees("Offline", user.card("Session"));
  await user.act("Remove");
  await user.visit("clients", { id: name });
  await user.sees("No reachable node has a session");
  await user.visit("retained");
  await user.removeRow(shown);
}

export async function exchangesMessages(user, name, password) {
  await user.visit("mqtt");
  await user.press("Connect");
  await user.sees(/\(0x8[67]\)/);
  await user.fill({ "User name": name, Password: password });
  await user.submit("Connect", user.main);
  await user.fill({ QoS: { label: "2" } }, user.card("Subscribe"));
  await user.press("Subscribe");
  await user.sees("Unsubscribe");
  // The sizes of these packets take one, two and three bytes.
  for (const [qos, payload] of ["<img src=x onerror=alert(1)>", "温度".repeat(40), "long ".repeat(4000)].entries()) {
    await user.fill({ Payload: payload, QoS: { label: `${qos}` } }, user.card("Publish"));
    await user.press("Publish");
    await user.sees(`${qos}No`, user.row(payload.slice(0, 80)));
    if (qos === 1) await inspect(user, "mqtt-connected");
  }
  await user.press("Clear");
  await user.misses(user.row("long long"));
  await user.submit("Unsubscribe", user.main);
  await user.press("Disconnect");
  await user.card("Connection").waitFor();
}

export async function findsQueuedMessage(user, clientid, topic) {
  await user.visit("clients");
  await user.fill({ State: { label: "Offline" } });
  await user.misses(user.row("Connected"));
  await user.row(clientid).getByRole("link").click();
  await user.row(topic).waitFor();
}

import assert from "node:assert/strict";

const OVERVIEW_PIXELS_MAX = 1800;

/** The overview of a large fleet stays short, and its groups lead to their gateways. */
export async function findsSilentGateway(user, relay, site, name) {
  await user.visit("overview");
  await user.sees(/Silent[1-9]/, user.card("Gateways"));
  await user.row(name, user.card("Gateways")).waitFor();
  const map = user.card("Sites and links");
  await user.sees(/Silent: [1-9]/, map.locator("li", { hasText: relay }));
  await user.photograph("fleet-overview", { fullPage: true });
  const height = await user.page.evaluate(() => document.documentElement.scrollHeight);
  assert.ok(height < OVERVIEW_PIXELS_MAX, `the overview has ${height} pixels`);
  await user.fill({ Grouping: { label: "By site" } });
  await map.getByRole("link", { name: site }).click();
  await user.row(name, user.card("Gateways")).getByRole("link", { name }).click();
  await user.sees(/Silent.*Last contact.*ago/, user.card("Gateway"));
}

export async function choosesGateways(user, fields, first) {
  await user.visit("fleet");
  await user.fill(fields);
  await user.sees(first, user.card("Gateways").locator("[aria-busy=false] tbody tr:first-child"));
}

export async function forgetsGateway(user, name) {
  await user.visit("fleet", { name });
  await user.act("Forget");
  await user.fill({ "Name or site": name });
  await user.sees("Nothing matches this filter");
}

export async function resumesRollout(user, group, cause) {
  await user.visit("fleet", { tab: "rollouts" });
  const waves = user.card(`Waves of ${group}`);
  await user.sees(cause, waves);
  await user.row("Refused", user.card("Gateways")).waitFor();
  await user.act("Resume", waves);
  await user.sees("Running", user.row(group, user.card("Rollouts")));
  await user.act("Pause", waves);
  await user.sees("Paused", user.row(group, user.card("Rollouts")));
}

export async function revokesDevice(user, name) {
  await user.visit("fleet", { tab: "devices" });
  await user.sees("Offline", user.row(name));
  await user.act("Revoke", user.row(name));
  await user.sees("Revoked", user.row(name));
}

export async function revokesGateway(user, name, invited) {
  await user.visit("fleet", { tab: "certificates" });
  await user.act("Revoke", user.row(name));
  await user.sees("Revoked", user.row(name));
  await user.removeRow(invited);
}

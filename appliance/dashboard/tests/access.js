import { newPassword } from "./session.js";

export async function addsUser(user, name, password) {
  await user.visit("access");
  await user.act("Add user", user.main, { "User name": name, Password: "to be replaced" });
  await user.act("Set password", user.row(name), { Password: password });
}

export async function addsRule(user, topic) {
  await user.visit("access?tab=rules");
  await user.act("Add rule", user.main, { Permission: { label: "Deny" }, "Topic filter": topic, "User name": "guest" });
  await user.sees(/Deny.*guest/, user.row(topic));
}

export async function addsBan(user, network) {
  await user.visit("access?tab=bans");
  await user.act("Add ban", user.main, { Kind: { label: "Network" }, Value: network, Reason: "port scan" });
  await user.sees("port scan", user.row(network));
}

/** Returns the secret. */
export async function addsKey(user, name, fields = {}) {
  await user.visit("access?tab=keys");
  await user.act("Add key", user.main, { Name: name, ...fields });
  const secret = await user.copy("Secret");
  await user.press("Close");
  return secret;
}

export async function addsAccount(user, name, password) {
  await user.visit("access?tab=accounts");
  await user.act("Add account", user.main, { "User name": name, ...newPassword("to be replaced") });
  await user.act("Set password", user.row(name), newPassword(password));
  await user.act("Set role", user.row(name), { Role: { label: "Administrator" } });
  await user.sees("Administrator", user.row(name));
  await user.act("Set role", user.row(name), {}); // Confirmed without a choice.
  await user.visit("access?tab=keys");
  await user.visit("access?tab=accounts");
  await user.sees("Administrator", user.row(name));
}

export async function removes(user, view, text) {
  await user.visit(view);
  await user.removeRow(text);
}

const QUICKLY = { "Wait for load balancer (s)": "1", "Wait for reconnects (s)": "1" };

const nodeRow = (user, node) => user.row(new RegExp(`^${node}`), user.card("Nodes"));

export async function seesNodeOnMap(user, node, state) {
  await user.visit("overview");
  await user.sees(`${node}${state}`, user.card("Sites and links"));
  await user.misses(user.main.getByText("Connection lost"));
  await user.photograph(`node-${state.toLowerCase()}`);
}

export async function worksWithout(user, node) {
  await user.visit("clients");
  await user.sees(`no response from ${node}.`);
  await user.row("Connected").waitFor();
  await user.visit("alarms");
  await user.row(new RegExp(`cluster_peer_down.*${node}:`), user.card("Active")).waitFor();
  await user.photograph("alarms-active");
}

export async function clearsAlarmHistory(user, code) {
  await user.visit("alarms");
  await user.misses(user.row(code, user.card("Active")));
  await user.row(code, user.card("History")).waitFor();
  await user.act("Clear history");
  await user.misses(user.row(code, user.card("History")));
}

async function stopsMove(user, progress, picture) {
  const moves = user.card("Evacuation and rebalance");
  await user.sees(progress, moves);
  await user.photograph(picture, { fullPage: true });
  await user.act("Stop", moves);
  await user.sees("No clients are being moved", moves);
}

export async function evacuates(user, node) {
  await user.visit("cluster");
  await user.act("Evacuate", nodeRow(user, node), QUICKLY);
  await stopsMove(user, /Empty, refuses clients(\d+) \/ \1/, "evacuation");
}

export async function rebalances(user) {
  await user.visit("cluster");
  await user.act("Rebalance", user.main, {
    "Tolerated difference (clients)": "1",
    "Wait for load balancer (s)": "600",
  });
  await stopsMove(user, "Waiting for the load balancer", "rebalance");
}

export async function createsCluster(user) {
  await user.visit("cluster");
  await user.act("Create cluster");
  await user.card("Invitations").waitFor();
}

export async function invites(user, node, role) {
  await user.visit("cluster");
  await user.act("Invite node", user.main, { Name: node, Role: { label: role } });
  await user.sees(role, user.row(node, user.card("Invitations")));
}

export async function joins(user, seed) {
  await user.visit("cluster");
  await user.act("Join cluster", user.main, { "Member to contact": seed, "Replace this node's users": true });
}

export async function removesNode(user, label, node) {
  await user.visit("cluster");
  await user.press(label, nodeRow(user, node));
  if (label === "Force leave") await user.sees("Lost: 0 sessions", user.dialog);
  await user.submit(label, user.dialog);
  await user.misses(nodeRow(user, node));
}

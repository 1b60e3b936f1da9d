#include "sim/deployment_operator.h"

#include <algorithm>

#include "sim/deployment_excuses.h"

namespace ph::sim {
namespace {

DiskLoss disks_before_loss(Stage& stage, std::string_view mark = kEventMark) {
  const size_t victim = stage.plan.victim;
  DiskLoss loss{.before = find_events(stored_bytes(*stage.hosts[victim].node), mark)};
  for (size_t host = 0; host < stage.hosts.size(); ++host)
    if (Node& other = *stage.hosts[host].node; host != victim && other.between_commits())
      loss.spooled[host] = find_events(bytes_below(other.files(), "/data/spool/"), mark);
  return loss;
}

/// Returns an error that is larger than the lifetime of a message, and much smaller than the expiry of a session.
Duration clock_error(World& world) {
  const Duration size = world.between(2 * kMessageLifetime, 5h);
  return world.random().chance(0.5) ? size : -size;
}

}  // namespace

void Operator::begin() {
  const Duration from = random_.chance(0.15) ? Duration{} : world_.between(3s, 10s);
  const Duration length = world_.between(4s, 22s);
  later(from, [this, length] { outage(length); });
  if (random_.chance(0.3)) later(world_.between(0s, from + length), [this] { outage(world_.between(1s, 8s)); });
  for (uint64_t n = random_.below(8); n > 0; --n) later(world_.between(1s, from + length + 2s), [this] { routine(); });
  if (stage_.plan.hosts[0].awaits_route) later(world_.between(3s, from + length + 2s), [this] { add_shared_route(); });
  if (stage_.plan.repairs) {
    later(world_.between(1s, from + length), [this] { rename_route(random_.below(stage_.hosts.size())); });
    later(world_.between(1s, from + length), [this] { deny(world_.between(2s, 15s)); });
  }
  if (stage_.plan.restarts > 0)
    later(from, [this] {
      restart_often(random_.chance(0.5) ? 0 : random_.below(stage_.hosts.size()), stage_.plan.restarts);
    });
  if (stage_.plan.wrong_clocks) step_clocks(from + length);
  if (stage_.plan.accident == Accident::resume)
    return later(std::chrono::seconds(stage_.plan.resume_second + 1), [] {});
  if (stage_.plan.accident == Accident::none) return;
  const Duration strike = from + world_.between(0s, length);
  later(random_.chance(0.6) ? from - world_.between(0s, 3s) : world_.between(0s, strike),
        [this, at = world_.now() + strike] { snapshot_then_strike(at); });
}

void Operator::later(Duration delay, std::function<void()> action) {
  ++pending_;
  world_.after(delay, nullptr, [this, action = std::move(action)] {
    action();
    --pending_;
  });
}

// --- outages and routine

void Operator::outage(Duration how_long) {
  const Deployment& plan = stage_.plan;
  // An accident costs the most while events wait at its victim.
  const size_t sender = random_.chance(0.5) ? plan.hosts[plan.victim].group : random_.below(plan.groups.size());
  const std::vector<size_t>& next = plan.groups[sender].next;
  if (random_.chance(0.5)) {
    const size_t group = next.empty() ? sender : next[random_.below(next.size())];
    for (const size_t host : plan.hosts_of(group)) take_down(host, how_long, random_.chance(0.5));
    return;
  }
  const bool network = random_.chance(0.6);
  for (const size_t host : plan.hosts_of(sender)) network ? cut_off(host, how_long) : misaddress(host, how_long);
}

void Operator::cut_off(size_t host, Duration how_long) {
  const Deployment& plan = stage_.plan;
  const Group& group = plan.group_of(host);
  const std::string& name = plan.hosts[host].name;
  std::vector<std::string> peers;
  for (const TargetKind kind : group.targets) peers.push_back(server_of(group, kind));
  for (const HostPlan& other : plan.hosts)
    if (plan.links_to(plan.hosts[host].group, other.group)) peers.push_back(other.name);
  const bool only_answers = random_.chance(0.3);
  stage_.note(name + (only_answers ? " gets no answers of its targets" : " is cut off from its targets"));
  for (const std::string& peer : peers) {
    stage_.fabric.cut(peer, name);
    if (!only_answers) stage_.fabric.cut(name, peer);
  }
  later(how_long, [this, name, peers] {
    stage_.note(name + " reaches its targets");
    for (const std::string& peer : peers) {
      stage_.fabric.heal(peer, name);
      stage_.fabric.heal(name, peer);
    }
  });
}

void Operator::misaddress(size_t host, Duration how_long) {
  stage_.plan.hosts[host].misaddressed = true;
  reload(host, "wrong addresses");
  later(how_long, [this, host] {
    stage_.plan.hosts[host].misaddressed = false;
    reload(host, "correct addresses");
  });
}

void Operator::routine() {
  const size_t host = random_.chance(0.3) ? 0 : random_.below(stage_.hosts.size());
  if (random_.chance(0.5)) return take_down(host, world_.between(0s, 3s), random_.chance(0.5));
  const size_t key = stage_.plan.defaults ? static_cast<size_t>(Key::unused_route) : random_.below(kKeyNames.size());
  std::set<Key>& changed = stage_.plan.hosts[host].changed;
  if (changed.erase(static_cast<Key>(key)) == 0) changed.insert(static_cast<Key>(key));
  reload(host, std::string("another ") + kKeyNames[key]);
}

void Operator::restart_often(size_t host, size_t times) {
  take_down(host, world_.between(1ms, 20ms), random_.chance(0.2));
  if (times > 1) later(world_.between(30ms, 300ms), [this, host, times] { restart_often(host, times - 1); });
}

void Operator::rename_route(size_t host) {
  // After a resume, the disk of the twin run may have the new name already, while its queue is still to be moved.
  if (stage_.plan.hosts[host].renames > 0) return;
  ++stage_.plan.hosts[host].renames;
  reload(host, "another name of its route");
}

void Operator::deny(Duration how_long) {
  stage_.note("the HTTP servers deny all requests");
  stage_.servers_deny = true;
  later(how_long, [this] {
    stage_.note("the HTTP servers accept requests");
    stage_.servers_deny = false;
  });
}

void Operator::add_shared_route() {
  for (const size_t host : stage_.plan.hosts_of(0)) {
    stage_.plan.hosts[host].awaits_route = false;
    reload(host, "a route for the shared topics");
  }
}

void Operator::offset_clocks() {
  for (size_t host = 0; host < stage_.hosts.size(); ++host)
    if (random_.chance(0.5)) set_clock(host, clock_error(world_));
}

void Operator::step_clocks(Duration within) {
  for (uint64_t n = random_.below(4); n > 0; --n)
    later(world_.between(1s, within), [this] {
      const size_t host = random_.below(stage_.hosts.size());
      const bool repairs = stage_.hosts[host].clock_offset != Duration{} && random_.chance(0.5);
      set_clock(host, repairs ? Duration{} : clock_error(world_));
    });
}

void Operator::set_clock(size_t host, Duration offset) {
  StageHost& machine = stage_.hosts[host];
  stage_.note("the clock of " + machine.node->name() + " is set to an error of " + std::to_string(offset / 1s) + " s");
  if (machine.exists && machine.running_since == kNever) sites_->lose_time();
  if (offset < machine.clock_offset && machine.node->starts > 0) machine.clock_went_back = true;
  machine.clock_offset = offset;
  machine.clock_set = world_.now();
  machine.node->set_wall_offset(offset);
  machine.node->files().clock_ns = stage_.file_time(host);
}

void Operator::reload(size_t host, const std::string& change) {
  stage_.note(stage_.plan.hosts[host].name + " is reloaded with " + change);
  stage_.hosts[host].node->reconfigure(config_of(stage_.plan, host), queue_decisions_of(stage_.plan, host));
}

void Operator::take_down(size_t host, Duration how_long, bool orderly) {
  StageHost& machine = stage_.hosts[host];
  const bool power = stage_.plan.power_cuts && random_.chance(0.5);
  if (machine.node->up())
    stage_.note(machine.node->name() + (orderly ? " is stopped" : power ? " loses power" : " is killed"));
  machine.running_since = kNever;
  machine.down_until = std::max(machine.down_until, world_.now() + how_long);
  if (sites_ && ((power && !orderly) || world_.now() - machine.clock_set < 2s)) sites_->lose_time();
  orderly ? machine.node->stop() : machine.node->crash(power ? Crash::power_cut : Crash::kill);
  later(how_long, [this, host] { stage_.start(host); });
}

// --- the accident

void Operator::snapshot_then_strike(Instant strike_at) {
  Node& node = *stage_.hosts[stage_.plan.victim].node;
  // Between two commits, each event in the files of the snapshot is one that the restored node has to deliver.
  if (!node.between_commits()) return later(70ms, [this, strike_at] { snapshot_then_strike(strike_at); });
  stage_.note("snapshot of " + node.name());
  snapshot_ = Snapshot{node.files().snapshot(), node.snapshot_store(), world_.now(),
                       stage_.plan.hosts[stage_.plan.victim].renames};
  later(std::max<Duration>(strike_at - world_.now(), 1s), [this] {
    const Accident accident = stage_.plan.accident;
    stage_.note(name_of(accident) + " of " + stage_.plan.hosts[stage_.plan.victim].name);
    if (accident != Accident::clone) lose_disk();
    if (accident == Accident::clone || accident == Accident::replacement) add_machine();
    if (random_.chance(0.4)) cut_off(stage_.plan.victim, world_.between(4s, 12s));
    later(4s, [] {});  // new events follow the accident
  });
}

void Operator::lose_disk() {
  const size_t victim = stage_.plan.victim;
  Node& node = *stage_.hosts[victim].node;
  DiskLoss loss = disks_before_loss(stage_), messages = disks_before_loss(stage_, kMessageMark);
  take_down(victim, world_.between(100ms, 2s), false);
  change_disk(node);
  loss.after = find_events(bytes_below(node.files(), "/"));
  excuse_by_accident(stage_.ledger, stage_.plan, loss);
  record_new_disk(victim);
  if (!sites_) return;
  const bool restored = stage_.plan.accident == Accident::rollback || stage_.plan.accident == Accident::rollback_data;
  messages.after = find_events(bytes_below(node.files(), "/"), kMessageMark);
  sites_->lose_disk(messages, restored ? snapshot_->at : Instant{});
  if (restored) sites_->lose_time();
}

void Operator::resume(Stage& future) {
  const size_t victim = stage_.plan.victim;
  Node& node = *stage_.hosts[victim].node;
  const Duration age = future.world.now() - world_.now();
  stage_.note(node.name() + " resumes from a snapshot that is " + std::to_string(age / 1s) + " s old");
  DiskLoss loss = disks_before_loss(future);
  // Events that the victim has not committed can still vanish in a crash.
  if (node.between_commits()) loss.after = find_events(bytes_below(node.files(), "/"));
  const size_t known = stage_.ledger.events().size();
  stage_.ledger.continue_with(future.ledger);
  for (size_t n = known; n < stage_.ledger.events().size(); ++n)
    if (stage_.ledger.events()[n].host == victim) stage_.ledger.forget(n);
  excuse_by_accident(stage_.ledger, stage_.plan, loss);
  for (size_t host = 0; host < stage_.hosts.size(); ++host) {
    if (host == victim) continue;
    take_down(host, age + world_.between(0s, 8s), false);
    stage_.hosts[host].node->files() = future.hosts[host].node->files().snapshot();
    stage_.hosts[host].node->restore_store(future.hosts[host].node->snapshot_store());
    stage_.hosts[host].disk_since = world_.now();
    stage_.hosts[host].lived_until = future.world.now();
    // The configuration belongs to that disk. With the earlier name, the queue of a route would have no reader.
    if (future.plan.hosts[host].renames > stage_.plan.hosts[host].renames) rename_route(host);
  }
  // The victim takes new events, and fails before a receiver can show it the snapshot.
  if (stage_.plan.power_cuts)
    later(world_.between(500ms, 3s), [this, victim] { take_down(victim, world_.between(0s, 2s), false); });
}

void Operator::change_disk(Node& node) {
  const Accident accident = stage_.plan.accident;
  test::MemoryFiles& files = node.files();
  node.lose_store();
  if (accident == Accident::replacement || accident == Accident::removal) {
    files = test::MemoryFiles();
    stage_.hosts[stage_.plan.victim].exists = false;
    return stage_.fabric.power(node.name(), false);
  }
  if (accident != Accident::wipe) node.restore_store(snapshot_->store);
  if (accident == Accident::rollback) {
    files = snapshot_->files.snapshot();
    return;
  }
  for (const char* directory : {"/data", "/events"}) {
    remove_tree(files, directory);
    files.make_directories(directory).value();
    if (accident == Accident::wipe) continue;
    for (const std::string& path : files_below(snapshot_->files, directory))
      files.append(path, snapshot_->files.content(path));
  }
  files = files.snapshot();
}

void Operator::add_machine() {
  Deployment& plan = stage_.plan;
  const size_t added = plan.hosts.size() - 1;
  if (plan.accident == Accident::clone) {
    stage_.hosts[added].node->files() = snapshot_->files.snapshot();
    stage_.hosts[added].node->restore_store(snapshot_->store);
    record_new_disk(added);
    if (snapshot_->renames > plan.hosts[added].renames) rename_route(added);  // the configuration is on that disk
    if (sites_) sites_->clone_disk(find_events(stored_bytes(*stage_.hosts[added].node), kMessageMark));
  }
  stage_.hosts[added].exists = plan.hosts[added].listed = true;
  plan.hosts[plan.victim].listed = plan.accident == Accident::clone;
  for (size_t host = 0; host < plan.hosts.size(); ++host)
    if (plan.links_to(plan.hosts[host].group, plan.hosts[added].group)) reload(host, "the new address");
}

void Operator::retire_machine() {
  Deployment& plan = stage_.plan;
  if (plan.accident != Accident::removal && plan.accident != Accident::clone) return;
  const size_t retired = plan.accident == Accident::clone ? plan.hosts.size() - 1 : plan.victim;
  stage_.note(plan.hosts[retired].name + " is retired");
  stage_.hosts[retired].exists = plan.hosts[retired].listed = false;
  stage_.hosts[retired].running_since = kNever;
  stage_.hosts[retired].node->stop();
  for (size_t host = 0; host < plan.hosts.size(); ++host)
    if (plan.links_to(plan.hosts[host].group, plan.hosts[retired].group)) reload(host, "fewer addresses");
}

void Operator::record_new_disk(size_t host) {
  test::MemoryFiles& files = stage_.hosts[host].node->files();
  files.clock_ns = stage_.file_time(host);
  stage_.hosts[host].disk_since = world_.now();
  stage_.ledger.begin_life(host);
  for (const auto& [event, copies] : find_events(bytes_below(files, "/in/") + bytes_below(files, "/pods/")))
    stage_.ledger.offer_again(host, stage_.ledger.events()[event].input, copies);
}

}  // namespace ph::sim

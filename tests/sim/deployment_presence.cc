#include "sim/deployment_presence.h"

#include <fmt/core.h>

#include <algorithm>
#include <ranges>
#include <utility>

namespace ph::sim {
namespace {

constexpr Duration kStoredWithin = 10s;  // also if a reload is in the way

/// Returns the visit of a device whose token is in the text.
std::optional<size_t> visit_in(const std::string& text, const MqttClient& device) {
  std::string mark = device.history().will_token(0);
  mark.pop_back();
  const size_t at = text.find(mark);
  return at == std::string::npos ? std::nullopt : std::optional(std::stoul(text.substr(at + mark.size())));
}

Instant last_subscription_of(const MqttClient& client) {
  for (const Visit& visit : client.history().visits | std::views::reverse)
    if (visit.subscribed != kNever) return visit.subscribed;
  return kNever;
}

std::string moment_text(Instant at) {
  return at == kNever ? "never" : fmt::format("at {} ms", (at - Instant{}) / 1ms);
}

}  // namespace

Presence::Presence(Stage& stage) : stage_(stage) {
  const Deployment& plan = stage.plan;
  stage.world.wakeup_preemption_chance = 0.5;
  if (!plan.hosts[0].awaits_route) routed_at_ = Instant{};
  const std::string wills = std::string(kShared) + "/presence/";
  for (size_t host = 0; host < plan.hosts.size(); ++host) {
    const size_t group = plan.hosts[host].group;
    if (!plan.groups[group].shares || (group > 0 && !plan.is_one_machine(group))) continue;
    const std::string events = group == 0 ? kClientEvents : std::string(kClients) + "/#";
    watchers_.push_back({host, connect(host, {.name = "wills", .filter = wills + "#"}),
                         connect(host, {.name = "events", .filter = events})});
    if (group > 0) continue;
    for (const auto& [name, durable] : {std::pair("lamp", false), {"till", false}, {"press", true}})
      devices_.push_back({host, connect(host, {.name = name,
                                               .durable = durable,
                                               .will_topic = wills + plan.hosts[host].name + "/" + name,
                                               .names_visits = true})});
  }
}

std::unique_ptr<MqttClient> Presence::connect(size_t host, ClientOptions options) {
  const std::string broker = stage_.plan.hosts[host].name;
  options.name = broker + "-" + options.name;
  auto client = std::make_unique<MqttClient>(stage_.world, stage_.fabric, std::move(options),
                                             [broker] { return std::string(broker); });
  client->start();
  return client;
}

// --- devices

void Presence::produce() {
  if (!stage_.faults) return;
  for (const Device& device : devices_)
    if (stage_.world.random().chance(0.3))
      stage_.world.after(stage_.world.between(1ms, 999ms), nullptr, [this, &device] {
        if (stage_.hosts[device.host].exists) end_connection(*device.client);
      });
}

void Presence::end_connection(MqttClient& device) {
  World& world = stage_.world;
  Random& random = world.random();
  constexpr Ending kEndings[] = {Ending::dropped, Ending::abandoned, Ending::disconnected};
  const bool quick = random.chance(0.5);
  if (quick) device.pass_by(random.below(4));
  if (random.chance(0.2)) device.start_clean();
  device.leave(kEndings[random.below(std::size(kEndings))], world.between(0s, quick ? Duration(100us) : 3s));
}

void Presence::each_second() {
  const Instant now = stage_.world.now();
  if (!stage_.plan.hosts[0].awaits_route) routed_at_ = std::min(routed_at_, now + kStoredWithin);
  for (const size_t host : stage_.plan.hosts_of(0)) {
    const StageHost& machine = stage_.hosts[host];
    const uint64_t starts = std::max<uint64_t>(machine.node->starts, 1);
    const bool restarted = std::exchange(starts_.try_emplace(host, 1).first->second, starts) != starts;
    if (restarted || machine.running_since == kNever) stops_[host].push_back(now);
  }
}

// --- expectations

std::vector<Presence::Pair> Presence::pairs() const {
  std::vector<Pair> out;
  for (const Device& device : devices_)
    for (const Watcher& watcher : watchers_) {
      const bool sees = watcher.host == device.host || stage_.plan.hosts[watcher.host].group > 0;
      if (sees && stage_.hosts[device.host].exists && stage_.hosts[watcher.host].exists)
        out.push_back({device, watcher});
    }
  return out;
}

bool Presence::keeps_order(const Pair& pair) const {
  const Deployment& plan = stage_.plan;
  if (is_local(pair)) return true;
  return plan.accident == Accident::none &&
         std::ranges::all_of(std::views::iota(size_t{1}, plan.groups.size()),
                             [&](size_t group) { return plan.is_one_machine(group); });
}

bool Presence::ran_steadily(size_t host, Instant from, Instant to) const {
  const auto is_within = [&](Instant look) { return look >= from && look <= to + kStoredWithin + 1s; };
  return !stops_.contains(host) || std::ranges::none_of(stops_.at(host), is_within);
}

Presence::Expected Presence::expected_of(const Pair& pair, size_t visit) const {
  const size_t host = pair.device.host;
  const std::vector<Visit>& visits = pair.device.client->history().visits;
  const Visit& own = visits[visit];
  const Instant known_since =
      std::max({stage_.hosts[host].disk_since, stage_.hosts[pair.watcher.host].disk_since,
                last_subscription_of(*pair.watcher.wills), last_subscription_of(*pair.watcher.events)});
  if (own.began <= known_since) return {};
  // The broker notices the end of an abandoned connection only at the next one.
  const auto later = visits | std::views::drop(visit + 1);
  const auto next = std::ranges::find_if(later, [](const Visit& other) { return other.accepted != kNever; });
  const bool ended = next != later.end();
  Expected out{.steady = ended && ran_steadily(host, own.began, next->accepted)};
  if (own.accepted == kNever) return out;
  out.connected = ran_steadily(host, own.began, own.accepted);
  out.disconnected = out.steady;
  out.will = out.connected && ended && own.ending != Ending::disconnected && (is_local(pair) || own.ended > routed_at_);
  return out;
}

// --- messages

/// Returns the first copies, in their order.
std::vector<Presence::Event> Presence::events_of(const Pair& pair) {
  std::vector<Event> out;
  for (const Receipt& receipt : pair.watcher.events->history().received) {
    const std::optional<size_t> visit = visit_in(receipt.token, *pair.device.client);
    if (!visit) continue;
    const Event event{*visit, receipt.topic.ends_with("/connected"), receipt.token.contains(R"("reason":"normal")"),
                      receipt.at};
    if (!std::ranges::contains(out, event)) out.push_back(event);
  }
  return out;
}

/// Returns the visits whose wills have arrived since that time.
std::vector<size_t> Presence::wills_of(const Pair& pair, Instant since) {
  std::vector<size_t> out;
  for (const Receipt& receipt : pair.watcher.wills->history().received)
    if (const auto visit = visit_in(receipt.token, *pair.device.client); visit && receipt.at >= since)
      out.push_back(*visit);
  return out;
}

std::string Presence::describe(const Pair& pair, const std::string& what, size_t visit) const {
  const ClientHistory& device = pair.device.client->history();
  const Visit& own = device.visits[visit];
  return fmt::format("presence at {}: {} {} (began {}, accepted {}, ended {} by ending {})",
                     stage_.plan.hosts[pair.watcher.host].name, what, device.will_token(visit), moment_text(own.began),
                     moment_text(own.accepted), moment_text(own.ended), std::to_underlying(own.ending));
}

std::vector<std::string> Presence::outstanding() const {
  std::vector<std::string> out;
  for (const Pair& pair : pairs()) {
    if (is_local(pair) && !pair.device.client->at_rest())
      out.push_back("still waits: " + pair.device.client->describe());
    const std::vector<Event> events = events_of(pair);
    const std::vector<size_t> wills = wills_of(pair);
    for (size_t visit = 0; visit < pair.device.client->history().visits.size(); ++visit) {
      const Expected expected = expected_of(pair, visit);
      if (expected.connected && !std::ranges::contains(events, Event{visit, true}))
        out.push_back(describe(pair, "no `connected` of", visit));
      if (expected.disconnected && !std::ranges::contains(events, Event{visit, false}))
        out.push_back(describe(pair, "no `disconnected` of", visit));
      if (expected.will && !std::ranges::contains(wills, visit)) out.push_back(describe(pair, "no will of", visit));
    }
  }
  return out;
}

/// A client that does not wait for CONNACK has several connections at once, and the broker may take them in any order.
std::optional<std::string> Presence::wrong_order(const Pair& pair) const {
  const std::vector<Event> events = events_of(pair);
  const std::vector<Visit>& visits = pair.device.client->history().visits;
  std::optional<size_t> newest;  // of the connections with a CONNACK
  for (size_t i = 0; i < events.size(); ++i) {
    const Event& event = events[i];
    const auto complaint = [&](const std::string& what) {
      return describe(pair, fmt::format("{} {}, of", what, moment_text(event.at)), event.visit);
    };
    const Event its_beginning{event.visit, true};
    const bool follows_beginning = i > 0 && events[i - 1] == its_beginning;
    if (!event.connected && !follows_beginning && std::ranges::contains(events, its_beginning))
      return complaint("`disconnected` does not follow its `connected`");
    if (!event.connected || visits[event.visit].accepted == kNever) continue;
    if (newest > event.visit) return complaint("`connected` follows a newer one");
    newest = event.visit;
  }
  return std::nullopt;
}

std::vector<std::string> Presence::wrong_messages() const {
  std::vector<std::string> out;
  for (const Pair& pair : pairs()) {
    if (auto complaint = keeps_order(pair) ? wrong_order(pair) : std::nullopt) out.push_back(std::move(*complaint));
    const std::vector<size_t> wills = wills_of(pair);
    for (const Event& event : events_of(pair))
      if (event.orderly && expected_of(pair, event.visit).steady && std::ranges::contains(wills, event.visit))
        out.push_back(describe(pair, "a will in spite of DISCONNECT:", event.visit));
  }
  return out;
}

// --- the outage

void Presence::set_ways(bool cut) {
  const auto change = cut ? &Fabric::cut : &Fabric::heal;
  for (const size_t edge : stage_.plan.hosts_of(0))
    for (const HostPlan& other : stage_.plan.hosts) {
      (stage_.fabric.*change)(stage_.plan.hosts[edge].name, other.name);
      (stage_.fabric.*change)(other.name, stage_.plan.hosts[edge].name);
    }
}

void Presence::cut_off() {
  stage_.note("the edge is cut off from its targets, until its wills are published");
  cut_at_ = stage_.world.now();
  for (Device& device : devices_) device.visit_at_cut = device.client->history().visits.size() - 1;
  set_ways(true);
}

std::vector<std::string> Presence::wrong_wills() const {
  std::vector<std::string> out;
  for (const Pair& pair : pairs()) {
    const std::vector<size_t> wills = wills_of(pair, cut_at_);
    const size_t present = pair.device.visit_at_cut;
    if (!is_local(pair) && !std::ranges::contains(wills, present))
      out.push_back(describe(pair, "the outage does not bring the will of", present));
    for (const size_t visit : wills)
      if (visit != present || is_local(pair)) out.push_back(describe(pair, "the outage brings the will of", visit));
  }
  return out;
}

void Presence::reconnect() {
  stage_.note("the edge reaches its targets");
  set_ways(false);
}

std::vector<std::string> Presence::unannounced() const {
  std::vector<std::string> out;
  for (const Pair& pair : pairs())
    if (!is_local(pair) && pair.device.client->history().visits.size() == pair.device.visit_at_cut + 1)
      out.push_back(describe(pair, "no new connection follows the will of", pair.device.visit_at_cut));
  return out;
}

void Presence::count(std::map<std::string, uint64_t>& totals) const {
  for (const Pair& pair : pairs()) {
    const std::string place = is_local(pair) ? "presence at the edge: " : "presence at other sites: ";
    totals[place + "events in order"] += keeps_order(pair) ? events_of(pair).size() : 0;
    if (!is_local(pair) && cut_at_ != kNever) ++totals[place + "wills of an outage"];
    for (size_t visit = 0; visit < pair.device.client->history().visits.size(); ++visit) {
      const Expected expected = expected_of(pair, visit);
      totals[place + "events that must arrive"] += expected.connected + expected.disconnected;
      totals[place + "wills that must arrive"] += expected.will;
    }
  }
}

}  // namespace ph::sim

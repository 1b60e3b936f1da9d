#include "sim/deployment_mirror.h"

#include <fmt/core.h>

#include <algorithm>
#include <iterator>
#include <ranges>
#include <set>

#include "base/join.h"
#include "base/log.h"

namespace ph::sim {
namespace {

constexpr int kBusySeconds = 25;
constexpr int kRestRoundsMax = 40;
constexpr size_t kStateTopics = 6;
constexpr Duration kReloadMax = 8s;

std::string node_tables(const std::string& name) {
  return fmt::format("[node]\nname = '{}'\ndata_dir = '/data'\n[tls]\nca = '/ca'\ncert = '/cert'\nkey = '/key'\n",
                     name);
}

constexpr const char* kLinkListener = "[receiver]\nlink = '0.0.0.0:3706'\ntls = true\n";

std::string upstream_to(const std::string& host) {
  return fmt::format("[[upstream]]\nname = 'dc'\ntls = true\naddresses = ['{}:3706']\n", host);
}

/// Each message has its number as correlation data, because a deletion has no payload.
size_t number_of(const Receipt& receipt) {
  return std::stoul(receipt.correlation);
}

/// Returns the last payload of each retained topic on the present connection.
std::map<std::string, std::string> view_of(const MqttClient& client) {
  std::map<std::string, std::string> out;
  for (const Receipt& receipt : client.history().received)
    if (receipt.visit + 1 == client.history().visits.size()) out[receipt.topic] = receipt.token;
  return out;
}

}  // namespace

std::string Mirror::last_receipts(const MqttClient& client, const std::string& topic) const {
  constexpr size_t kShown = 4;
  std::string out;
  size_t shown = 0;
  for (const Receipt& receipt : client.history().received | std::views::reverse)
    if (receipt.topic == topic && ++shown <= kShown)
      out.insert(0, fmt::format("\n    at {} ms with QoS {}: {}", (receipt.at - Instant{}) / 1ms, receipt.qos,
                                receipt.correlation.empty() ? "a deletion" : describe(number_of(receipt))));
  return out;
}

Mirror::Mirror(uint64_t seed) : world_(seed) {
  fabric_.certifies_hosts = true;
  if (random_.chance(0.3)) {
    relay_.emplace(world_, fabric_,
                   NodeOptions{.name = "relay",
                               .config = node_tables("relay") + kLinkListener + upstream_to("dc") +
                                         "[[route]]\nname = 'all'\nto = ['dc']\n"});
    note("shop-1 is behind a relay");
  }
  for (size_t i = 0; i < kSites; ++i) {
    Site& site = sites_.emplace_back();
    site.name = i == 0 ? "dc" : fmt::format("shop-{}", i);
    site.has_route = i == 0 || random_.chance(0.8);
    if (!site.has_route) site.routed_at = kNever;
    NodeOptions options{.name = site.name, .config = config_of(i)};
    options.clock_trusted = [&site] { return site.clock == Duration{}; };
    site.node.emplace(world_, fabric_, std::move(options));
    if (wrong_clocks_ && random_.chance(0.5)) set_clock(i);
    if (i > 0) fabric_.way(site.name, next_of(i)).latency = world_.between(1ms, 40ms);
    site.publisher.emplace(world_, fabric_, ClientOptions{.name = site.name + "-device", .durable = false},
                           [name = site.name] { return name; });
    site.publisher->start();
    subscribe(i, {.name = "durable", .qos = 2});
    subscribe(i, {.name = "slow", .qos = 2, .durable = false, .pace = world_.between(5ms, 60ms)});
  }
}

std::string Mirror::config_of(size_t site) const {
  const std::string name = sites_[site].name;
  const std::string out = node_tables(name) +
                          fmt::format("[broker]\nworkers = {}\n", 1 + (world_.default_timers + site) % 3) +
                          "[[listener]]\nbind = '0.0.0.0:1883'\ntls = false\nallow_anonymous = true\n"
                          "[[broker.acl]]\npermission = 'allow'\ntopics = ['#']\n";
  if (site == 0)
    return out + kLinkListener + R"(
[[receiver.peer]]
name = "shop-*"
commands = ["shops/{node}/#", "all/#"]
command_expiry = "30d"
send_commands = ["all/#"]
[[receiver.peer]]
name = "relay"
relays = ["*"]
relay_commands = ["shop-*"]
[[route]]
name = "shops"
to = [{ mqtt = "{topic}" }]
)";
  return out + upstream_to(next_of(site)) + "subscribe = [{ filter = 'shops/{node}/#' }, { filter = 'all/#' }]\n" +
         "[[route]]\nname = 'shops'\nto = ['dc']\ntopics = " +
         (sites_[site].has_route ? "['shops/{node}/#', 'all/#']\n" : "['other/#']\n");
}

void Mirror::subscribe(size_t site, ClientOptions options) {
  options.name = sites_[site].name + "-" + options.name;
  options.filter = "#";
  sites_[site]
      .subscribers.emplace_back(world_, fabric_, std::move(options), [name = sites_[site].name] { return name; })
      .start();
}

void Mirror::note(const std::string& action) {
  log_info("operator_acted", {{"action", action}});
  history_ += fmt::format("{:7} ms  {}\n", (world_.now() - Instant{}) / 1ms, action);
}

void Mirror::pass(Duration time) {
  if (relay_ && !relay_->up()) relay_->start();
  for (Site& site : sites_)
    if (!site.node->up() && world_.now() >= site.down_until) site.node->start();
  world_.run_for(time);
}

std::vector<std::string> Mirror::run(std::map<std::string, uint64_t>& totals) {
  // The simulator has no signatures, so the datacenter knows the name of shop-1 from an earlier direct link.
  pass(5s);
  relayed_ = relay_.has_value();
  if (relayed_) sites_[1].node->reconfigure(config_of(1));
  pass(5s);
  const auto at_some_time = [this](port::Task task) {
    world_.after(world_.between(0s, kBusySeconds * 1s), nullptr, std::move(task));
  };
  for (uint64_t n = random_.below(8); n > 0; --n) at_some_time([this] { disturb(); });
  if (random_.chance(0.25)) at_some_time([this] { restore_later(random_.below(kSites)); });
  for (size_t i = 0; i < kSites; ++i) {
    for (int n = 0; n < 12; ++n) at_some_time([this, i] { publish_burst(i); });
    at_some_time(
        [this, i] { subscribe(i, {.name = "late", .qos = static_cast<uint8_t>(random_.below(3)), .durable = false}); });
    if (sites_[i].has_route) continue;
    at_some_time([this, i] {
      note(sites_[i].name + " gets its route");
      sites_[i].has_route = true;
      sites_[i].routed_at = world_.now() + kReloadMax;
      sites_[i].node->reconfigure(config_of(i));
    });
  }
  for (int second = 0; second < kBusySeconds + 20; ++second) pass(1s);
  std::vector<std::string> out;
  std::map<std::string, uint64_t> counts;
  for (int round = 0; round == 0 || (round < kRestRoundsMax && !out.empty()); ++round) {
    for (Site& site : sites_) {
      site.reader.emplace(world_, fabric_,
                          ClientOptions{.name = site.name + "-reader", .filter = "#", .durable = false},
                          [name = site.name] { return name; });
      site.reader->start();
    }
    pass(5s);
    counts.clear();
    out = wrong_values(counts);
    std::ranges::move(missing(counts), std::back_inserter(out));
  }
  for (size_t i = 0; i < kSites; ++i)
    for (const MqttClient& subscriber : sites_[i].subscribers)
      if (auto complaint = wrong_order(i, subscriber, counts)) out.push_back(std::move(*complaint));
  for (const auto& [what, count] : counts) totals[what] += count;
  return out;
}

// --- publishers and the operator

/// MQTT keeps the order only within a QoS, so each retained topic has one.
void Mirror::publish_burst(size_t site) {
  MqttClient& publisher = *sites_[site].publisher;
  const auto burst_qos = static_cast<uint8_t>(random_.below(3));
  for (uint64_t left = 1 + random_.below(random_.chance(0.1) ? 60 : 5); left > 0; --left) {
    const std::string level =
        random_.chance(0.3) ? "all" : "shops/" + sites_[site == 0 ? 1 + random_.below(kSites - 1) : site].name;
    const std::string number = std::to_string(sent_.size());
    Publication out{.topic = level + "/reading", .token = number, .qos = burst_qos, .correlation = number};
    if (random_.chance(0.35)) {
      const uint64_t state = random_.chance(0.7) ? burst_qos + 3 * random_.below(2) : random_.below(kStateTopics);
      out.topic = fmt::format("{}/state/{}", level, state);
      out.qos = static_cast<uint8_t>(state % 3);
      out.retain = true;
      if (random_.chance(0.25)) out.token.clear();
    }
    sent_.push_back({site, publisher.history().published.size()});
    publisher.publish(std::move(out));
  }
}

void Mirror::disturb() {
  const size_t site = random_.below(kSites);
  const uint64_t kind = random_.below(10);
  if (kind < 4) return flap(1 + random_.below(kSites - 1));
  if (kind < 8) return take_down(site, world_.between(0s, 6s));
  if (kind == 8 && wrong_clocks_) return set_clock(site);
  if (kind == 8 && relay_ && relay_->up()) {
    note("the relay crashes");
    return relay_->crash(power_cuts_ ? Crash::power_cut : Crash::kill);
  }
  note(sites_[site].name + " is reloaded");
  if (sites_[site].node->up()) sites_[site].node->reload();
}

void Mirror::flap(size_t shop) {
  const std::string from = sites_[shop].name, to = next_of(shop);
  const Duration length = world_.between(1s, 15s);
  const bool cut = random_.chance(0.6);
  note(fmt::format("the link of {} {} for {} ms", from, cut ? "is cut" : "flaps", length / 1ms));
  for (Duration at{}; at < length; at += cut ? length : world_.between(200ms, 3s))
    if (!cut || random_.chance(0.5)) world_.after(at, nullptr, [this, from, to] { fabric_.reset_between(from, to); });
  if (!cut) return;
  fabric_.cut(from, to);
  fabric_.cut(to, from);
  world_.after(length, nullptr, [this, from, to] {
    fabric_.heal(from, to);
    fabric_.heal(to, from);
  });
}

void Mirror::take_down(size_t site, Duration how_long) {
  Site& own = sites_[site];
  const bool orderly = random_.chance(0.3), power = !orderly && power_cuts_;
  note(own.name + (orderly ? " is stopped" : power ? " loses power" : " is killed"));
  own.down_until = std::max(own.down_until, world_.now() + how_long);
  if (wrong_clocks_) time_lost_ = std::max(time_lost_, own.down_until + kReloadMax);
  orderly ? own.node->stop() : own.node->crash(power ? Crash::power_cut : Crash::kill);
}

void Mirror::set_clock(size_t site) {
  Site& own = sites_[site];
  own.clock = random_.chance(0.2) ? Duration{} : world_.between(1min, 5h) * (random_.chance(0.5) ? 1 : -1);
  note(fmt::format("the clock of {} is set to an error of {} s", own.name, own.clock / 1s));
  own.node->set_wall_offset(own.clock);
}

void Mirror::restore_later(size_t site) {
  Node& node = *sites_[site].node;
  if (!node.between_commits()) {
    if (node.up()) world_.after(70ms, nullptr, [this, site] { restore_later(site); });
    return;
  }
  note("snapshot of " + node.name());
  const Instant taken = world_.now();
  world_.after(world_.between(1s, 10s), nullptr,
               [this, site, taken, &node, files = node.files().snapshot(), store = node.snapshot_store()]() mutable {
                 note(node.name() + " is restored");
                 restore_ = Restore{site, taken, world_.now()};
                 time_lost_ = std::max(time_lost_, world_.now() + kReloadMax);
                 node.crash(Crash::power_cut);
                 node.restore_store(store);
                 node.files() = files.snapshot();
               });
}

// --- checks

bool Mirror::shares(size_t site, const std::string& topic) {
  return site == 0 || topic.starts_with("all/") || topic.starts_with(fmt::format("shops/shop-{}/", site));
}

const Publication& Mirror::publication(size_t message) const {
  return sites_[sent_[message].site].publisher->history().published[sent_[message].index];
}

std::string Mirror::describe(size_t message) const {
  const Publication& sent = publication(message);
  return fmt::format("#{} of {} ({}{}, QoS {}, sent at {} ms{})", message, sites_[sent_[message].site].name,
                     sent.token.empty() ? "deletes " : "", sent.topic, sent.qos, (sent.first_sent - Instant{}) / 1ms,
                     sent.sent > 1 ? " and again" : "");
}

bool Mirror::is_routed(size_t message) const {
  return publication(message).first_sent >= sites_[sent_[message].site].routed_at;
}

/// Returns true if the restore has taken the message from the disk of its own site.
bool Mirror::is_lost(size_t message) const {
  const Publication& sent = publication(message);
  return restore_ && sent_[message].site == restore_->site && sent.first_sent <= restore_->at &&
         sent.acknowledged >= restore_->snapshot;
}

std::vector<RetainedWrite> Mirror::writes_of(const std::string& topic) const {
  std::vector<RetainedWrite> out;
  for (size_t message = 0; message < sent_.size(); ++message) {
    const Publication& sent = publication(message);
    if (sent.topic != topic || sent.sent == 0) continue;
    const size_t site = sent_[message].site;
    const std::vector<Visit>& visits = sites_[site].publisher->history().visits;
    const auto origin = [&](size_t visit) {
      return restore_ && site == restore_->site && visits[visit].accepted <= restore_->at ? kSites : site;
    };
    // QoS 0 has no acknowledgement. The broker has such a value on disk if the connection has lasted.
    const bool lasted = visits[sent.first_visit].ended > sent.first_sent + kReloadMax + 4s;
    const bool stored = sent.qos == 0 ? lasted : sent.acknowledged != kNever;
    const bool undated = wrong_clocks_ && sent.first_sent < time_lost_;
    out.push_back({sent.token, origin(sent.first_visit), origin(sent.last_visit), undated ? Instant{} : sent.first_sent,
                   sent.qos == 0 ? sent.first_sent + 1s : sent.acknowledged, stored && !is_lost(message)});
  }
  return out;
}

std::vector<std::string> Mirror::wrong_values(std::map<std::string, uint64_t>& totals) const {
  std::set<std::string> topics;
  for (size_t message = 0; message < sent_.size(); ++message)
    if (publication(message).retain) topics.insert(publication(message).topic);
  std::vector<std::string> out;
  std::map<std::string, std::string> of_datacenter = view_of(*sites_[0].reader);
  for (const std::string& topic : topics) {
    const std::set<std::string> allowed = allowed_values(writes_of(topic));
    ++totals[allowed.size() == 1 ? "topics with one right value" : "topics with several right values"];
    if (!allowed.contains(of_datacenter[topic]))
      out.push_back(fmt::format("dc retains '{}' at {}, but one broker would have '{}'", of_datacenter[topic], topic,
                                join_texts(std::vector(allowed.begin(), allowed.end()), "' or '")));
  }
  for (size_t i = 0; i < kSites; ++i) {
    std::vector<const MqttClient*> clients{&*sites_[i].reader};
    for (const MqttClient& one : sites_[i].subscribers)
      if (!one.history().options.durable || one.history().visits.size() == 1) clients.push_back(&one);
    for (const MqttClient* client : clients) {
      if (!client->at_rest()) out.push_back("still waits: " + client->describe());
      std::map<std::string, std::string> view = view_of(*client);
      for (const std::string& topic : topics)
        if (view[topic] != (shares(i, topic) ? of_datacenter[topic] : ""))
          out.push_back(fmt::format("{} has '{}' at {}, but dc retains '{}'{}", client->name(), view[topic], topic,
                                    of_datacenter[topic], last_receipts(*client, topic)));
    }
  }
  return out;
}

/// A restore takes the queues of sessions with it, and commands expire in a downtime of unknown length.
std::vector<std::string> Mirror::missing(std::map<std::string, uint64_t>& totals) const {
  std::vector<std::string> out;
  for (size_t i = 0; i < kSites; ++i) {
    if (!sites_[i].publisher->at_rest()) out.push_back("still waits: " + sites_[i].publisher->describe());
    const MqttClient& durable = sites_[i].subscribers.front();
    std::set<size_t> got;
    for (const Receipt& receipt : durable.history().received)
      if (!receipt.correlation.empty()) got.insert(number_of(receipt));
    for (size_t message = 0; message < sent_.size(); ++message) {
      const Publication& sent = publication(message);
      if (sent.acknowledged == kNever || sent.first_sent < time_lost_ || !shares(i, sent.topic) || !is_routed(message))
        continue;
      ++totals["messages that must arrive"];
      if (got.contains(message)) continue;
      out.push_back(durable.name() + " lacks " + describe(message));
      break;
    }
  }
  return out;
}

std::optional<std::string> Mirror::wrong_order(size_t site, const MqttClient& subscriber,
                                               std::map<std::string, uint64_t>& totals) const {
  std::set<size_t> seen;
  std::map<std::pair<size_t, uint8_t>, size_t> newest;  // by publisher and QoS
  for (const Receipt& receipt : subscriber.history().received) {
    if (receipt.correlation.empty()) continue;  // a repeated deletion
    const size_t message = number_of(receipt);
    const Publication& sent = publication(message);
    const bool before_restore = restore_ && sent.first_sent <= restore_->at;
    const auto complaint = [&](const std::string& what) {
      return fmt::format("{} gets {} at {} ms {}", subscriber.name(), describe(message), (receipt.at - Instant{}) / 1ms,
                         what);
    };
    if (!seen.insert(message).second) {
      // A restored datacenter has those again that waited in its snapshot.
      if (sent.qos == 0 && !sent.retain && !(before_restore && restore_->site == 0)) return complaint("again");
      const bool exactly_once = receipt.qos == 2 && sent.sent == 1 && subscriber.history().options.durable;
      if (exactly_once && !sent.retain && !before_restore) return complaint("again");
      continue;
    }
    // These are copies of a value: for a new subscription, for a new route, or for a restored site.
    const ClientHistory& own = subscriber.history();
    const bool is_new = sent.first_sent < own.visits[own.options.durable ? 0 : receipt.visit].subscribed;
    if (receipt.retain || (sent.retain && (is_new || !is_routed(message) || before_restore))) continue;
    size_t& newer = newest[{sent_[message].site, sent.qos}];
    if (message >= newer) {
      newer = message;
      ++totals["messages in order"];
    } else if (sent.sent > 1) {
      ++totals["messages late, and resent by their publisher"];
    } else if (before_restore && restore_->site == 0 && sent_[message].site != 0) {
      ++totals["messages late, and resent to a restored datacenter"];
    } else if (sent.retain && sent.qos == 0 && sent_[message].site != site) {
      ++totals["values with QoS 0 that were dropped, and copied later"];
    } else {
      return complaint("after " + describe(newer));
    }
  }
  return std::nullopt;
}

}  // namespace ph::sim

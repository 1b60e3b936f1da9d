#include "sim/broker_sim.h"

#include <algorithm>

namespace ph::sim {
namespace {

std::string padded(uint64_t n) {
  const std::string text = std::to_string(n);
  return std::string(6 - std::min<size_t>(text.size(), 6), '0') + text;
}

/// Returns the time since which the broker owes the client each message of its filter.
Instant subscribed(const MqttClient& client) {
  Instant first = kNever;
  for (const Visit& visit : client.history().visits) first = std::min(first, visit.subscribed);
  return first;
}

std::multiset<std::string> received(const MqttClient& client) {
  std::multiset<std::string> tokens;
  for (const Receipt& receipt : client.history().received) tokens.insert(receipt.token);
  return tokens;
}

bool lost_session(const MqttClient& client) {
  size_t accepted = 0;
  for (const Visit& visit : client.history().visits)
    if (visit.accepted != kNever && ++accepted > 1 && !visit.session_present) return true;
  return false;
}

}  // namespace

std::string BrokerShape::to_string() const {
  return std::to_string(workers) + " workers, " + std::to_string(range_owners) + " publishers, " +
         std::to_string(subscribers) + " subscribers, " + std::to_string(far_subscribers) + " far subscribers, ack " +
         (far ? "far" : "local") + ", reserve " + std::to_string(disk_reserve) + (disk_faults ? ", disk faults" : "") +
         (reloads ? ", reloads" : "");
}

BrokerShape random_broker_shape(Random& random) {
  BrokerShape s;
  s.workers = 1 + random.below(4);
  s.range_owners = 1 + random.below(4);
  s.subscribers = 1 + random.below(4);
  s.far_subscribers = random.below(3);
  s.far = random.chance(0.2);
  if (random.chance(0.3)) s.disk_reserve = 1 + random.below(20'000);
  s.disk_faults = random.chance(0.4);
  s.load = std::chrono::seconds(8 + random.below(10));
  s.reloads = random.chance(0.5);
  return s;
}

BrokerSim::BrokerSim(uint64_t seed, BrokerShape shape)
    : seed_(seed), shape_(std::move(shape)), world_(seed), fabric_(world_) {
  add_node("b0", broker_config());
  add_node("d0", receiver_config());
  ways_.emplace_back("b0", "d0");
  for (size_t i = 0; i < shape_.range_owners; ++i) add_client("p" + std::to_string(i), "b0", "");
  for (size_t i = 0; i < shape_.subscribers; ++i) add_client("s" + std::to_string(i), "b0", "m/#");
  for (size_t i = 0; i < shape_.far_subscribers; ++i) add_client("f" + std::to_string(i), "d0", "far/#");
  for (const auto& [a, b] : ways_)
    for (const auto& [from, to] : {std::pair(a, b), std::pair(b, a)})
      fabric_.way(from, to) = {world_.between(100us, 10ms), world_.between(0us, 2ms), 20e6, false};
}

BrokerSim::~BrokerSim() = default;

std::string BrokerSim::broker_config() const {
  return "[node]\nname = \"b0\"\ndata_dir = \"/data\"\n[broker]\nworkers = " + std::to_string(shape_.workers) +
         "\nmqueue_messages_max = 100000\n[[listener]]\nbind = \"0.0.0.0:1883\"\nallow_anonymous = true\n" +
         "[[upstream]]\nname = \"next\"\naddresses = [\"d0:3706\"]\ninsecure_plain = true\nrequest_timeout = \"5s\"\n" +
         "resume_timeout = \"2s\"\n[[route]]\nname = \"messages\"\ntopics = [\"m/#\"]\nto = [\"next\"]\n" +
         (shape_.far ? "ack = \"far\"\n" : "");
}

std::string BrokerSim::receiver_config() const {
  return "[node]\nname = \"d0\"\nsite = \"far\"\ndata_dir = \"/data\"\n[broker]\nworkers = 1\n"
         "mqueue_messages_max = 100000\n[[listener]]\nbind = \"0.0.0.0:1883\"\nallow_anonymous = true\n"
         "[receiver]\nlink = \"0.0.0.0:3706\"\ninsecure_plain = true\ndir = \"/events\"\n"
         "[[receiver.category]]\nmatch = [\"*\"]\nchunk_max = \"16KiB\"\nchunk_interval = \"2s\"\n"
         "[[route]]\nname = \"all\"\nto = [\"files\", { mqtt = \"far/{topic}\" }]\n";
}

Node& BrokerSim::add_node(const std::string& name, const std::string& config) {
  NodeOptions options;
  options.name = name;
  options.config = config;
  options.adjust = [this](settings::Settings& settings) { settings.node.disk_reserve.value = shape_.disk_reserve; };
  options.segment_bytes = 16 * 1024;
  options.restart_after = [this]() -> std::optional<Duration> {
    return faults_on_ ? world_.between(50ms, 3s) : world_.between(50ms, 500ms);
  };
  options.on_crash = [this, name](Crash) {
    ++crashes_;
    if (name == "b0") lose_tail();
  };
  auto& node = nodes_[name];
  node = std::make_unique<Node>(world_, fabric_, std::move(options));
  node->files().sync_lies = shape_.lying_disks;
  return *node;
}

void BrokerSim::add_client(const std::string& name, const std::string& node, const std::string& filter) {
  const ClientOptions options{.name = name, .filter = filter, .keep_alive = 10, .repeats_refused = true};
  auto client = std::make_unique<MqttClient>(world_, fabric_, options, [node] { return node; });
  (filter.empty() ? publishers_ : subscribers_).push_back(std::move(client));
  ways_.emplace_back(name, node);
}

void BrokerSim::publish() {
  if (!loading_) return;
  Random& random = world_.random();
  MqttClient& client = *publishers_[random.below(publishers_.size())];
  const size_t filler = random.chance(0.02) ? random.below(6000) : random.below(100);
  client.publish({"m/" + std::to_string(random.below(5)), "<" + client.name() + "." + padded(next_token_++), filler});
  world_.after(world_.between(1ms, 60ms), nullptr, [this] { publish(); });
}

// --- faults

void BrokerSim::fault() {
  if (!faults_on_) return;
  Random& random = world_.random();
  if (shape_.disk_faults && random.chance(0.2)) {
    fault_of_disk(any_node());
  } else if (random.chance(0.5)) {
    fault_of_node(any_node());
  } else if (random.chance(0.5)) {
    fault_of_way();
  } else {
    auto& clients = random.chance(0.5) ? publishers_ : subscribers_;
    clients[random.below(clients.size())]->leave(Ending::dropped,
                                                 random.chance(0.2) ? world_.between(1s, 8s) : world_.between(0s, 1s));
  }
  world_.after(world_.between(50ms, 1500ms), nullptr, [this] { fault(); });
}

void BrokerSim::reload() {
  if (!loading_) return;
  any_node().reload();
  world_.after(world_.between(10ms, 2s), nullptr, [this] { reload(); });
}

void BrokerSim::fault_of_node(Node& node) {
  Random& random = world_.random();
  const Crash kind = random.chance(0.4) ? Crash::kill : Crash::power_cut;
  switch (random.below(8)) {
    case 0:
      if (!node.up()) return;
      node.crash(kind);
      world_.after(world_.between(50ms, 3s), nullptr, [&node] { node.start(); });
      break;
    case 1:
      node.freeze(world_.between(10ms, 4s));
      break;
    case 2:
      node.stop();
      break;
    default:
      node.arm(kind, random.below(40));
  }
}

void BrokerSim::fault_of_disk(Node& node) {
  const Duration time = world_.between(10ms, 5s);
  const auto kind = static_cast<DiskFault>(world_.random().below(4));
  if (kind == DiskFault::none)
    node.hang_disk(time);
  else
    node.fail_disk(kind);
  const bool writes_fail = kind == DiskFault::broken || kind == DiskFault::gone;
  world_.after(time, nullptr, [this, &node, writes_fail] {
    if (writes_fail && &node == nodes_.at("b0").get()) lose_tail();
    node.fail_disk(DiskFault::none);
  });
}

/// A crash or a failed write of b0 can remove messages that have left it, unless it has acknowledged them.
void BrokerSim::lose_tail() {
  for (const auto& p : publishers_)
    for (const Publication& message : p->history().published)
      forgettable_ += message.qos == 1 && message.acknowledged == kNever ? message.sent : 0;
}

void BrokerSim::fault_of_way() {
  const auto [a, b] = ways_[world_.random().below(ways_.size())];
  if (world_.random().chance(0.5)) return fabric_.reset_between(a, b);
  fabric_.cut(a, b);
  if (world_.random().chance(0.5)) fabric_.cut(b, a);
  world_.after(world_.between(50ms, 5s), nullptr, [this, a, b] {
    fabric_.heal(a, b);
    fabric_.heal(b, a);
  });
}

void BrokerSim::end_faults() {
  faults_on_ = false;
  fabric_.heal_all();
  for (auto& [name, node] : nodes_) {
    node->disarm();
    node->fail_disk(DiskFault::none);
    // Messages that a session could not read from the disk are delivered after the next start.
    if (shape_.disk_faults) node->crash(Crash::kill);
    node->start();
  }
}

// --- the run

std::vector<std::string> BrokerSim::run() {
  for (auto& [name, node] : nodes_) world_.after(world_.between(0s, 1s), nullptr, [n = node.get()] { n->start(); });
  for (auto* clients : {&subscribers_, &publishers_})
    for (auto& c : *clients) world_.after(world_.between(0s, 2s), nullptr, [client = c.get()] { client->start(); });
  faults_on_ = shape_.faults;
  loading_ = true;
  world_.after(1s, nullptr, [this] { publish(); });
  if (shape_.faults) world_.after(2s, nullptr, [this] { fault(); });
  if (shape_.reloads) world_.after(2s, nullptr, [this] { reload(); });
  world_.run_for(shape_.load);
  loading_ = false;
  world_.run_for(2s);
  end_faults();
  if (!world_.run_until([this] { return at_rest() && everything_arrived(); }, std::chrono::minutes(5), 1s))
    complain(world_.spins() ? "spins" : "does not come to rest within 5 minutes");
  world_.run_for(3s);
  for (const auto* clients : {&subscribers_, &publishers_})
    for (const auto& c : *clients) {
      for (const std::string& what : c->history().protocol_errors) complain(what);
      if (lost_session(*c)) complain(c->name() + ": its session is lost");
    }
  check_subscribers();
  check_files();
  if (complaints_.empty()) check_accounts();
  return complaints_;
}

bool BrokerSim::at_rest() const {
  const auto rests = [](const auto& client) { return client->at_rest(); };
  return std::ranges::all_of(publishers_, rests) && std::ranges::all_of(subscribers_, rests) &&
         std::ranges::all_of(nodes_, [](const auto& n) { return n.second->up() && n.second->idle(); });
}

bool BrokerSim::everything_arrived() const {
  for (const auto& s : subscribers_) {
    const auto tokens = received(*s);
    for (const auto& p : publishers_)
      for (const Publication& message : p->history().published)
        if (message.first_sent > subscribed(*s) && !tokens.contains(message.token)) return false;
  }
  return true;
}

// --- checks

void BrokerSim::check_subscribers() {
  for (const auto& s : subscribers_) {
    if (subscribed(*s) == kNever) complain(s->name() + " could not subscribe");
    const auto tokens = received(*s);
    for (const auto& p : publishers_)
      for (const Publication& message : p->history().published)
        if (message.acknowledged != kNever && message.first_sent > subscribed(*s)) {
          const size_t times = tokens.count(message.token);
          if (times == 0) complain("acknowledged message did not reach " + s->name() + ": " + message.token);
          if (times > 1 && !shape_.faults) complain(s->name() + " got " + message.token + " more than once");
        }
  }
}

std::map<std::string, uint64_t> BrokerSim::lines_in_files() const {
  std::map<std::string, uint64_t> out;
  test::MemoryFiles& files = nodes_.at("d0")->files();
  for (const std::string& path : files.paths()) {
    if (!path.starts_with("/events/") || files.inode(path)->kind != port::FileKind::regular) continue;
    const std::string bytes = files.content(path);
    for (size_t at = 0; at < bytes.size(); at = std::min(bytes.find('\n', at), bytes.size() - 1) + 1)
      ++out[bytes.substr(at, bytes.find('|', at) - at)];
  }
  return out;
}

void BrokerSim::check_files() {
  const auto lines = lines_in_files();
  std::map<std::string, uint64_t> sent;
  for (const auto& p : publishers_)
    for (const Publication& message : p->history().published) {
      sent[message.token] = message.sent;
      if (message.acknowledged != kNever && !lines.contains(message.token))
        complain("acknowledged message is not in the files: " + message.token);
    }
  for (const auto& [token, times] : lines)
    if (times > sent[token])
      complain(token + " is in the files " + std::to_string(times) + " times, and was sent " +
               std::to_string(sent[token]) + " times");
}

void BrokerSim::check_accounts() {
  uint64_t delivered = 0, lines = 0;
  for (const auto& [name, node] : nodes_)
    for (const auto& row : node->rows()) {
      const auto& c = row.counters;
      if (c.in != c.delivered + c.dropped + c.dead_lettered + c.queued || c.dropped + c.dead_lettered + c.queued > 0)
        complain(name + " " + row.route + " -> " + row.target + ": in " + std::to_string(c.in) + ", delivered " +
                 std::to_string(c.delivered) + ", dropped " + std::to_string(c.dropped) + ", dead letters " +
                 std::to_string(c.dead_lettered) + ", queued " + std::to_string(c.queued));
      if (name == "b0") delivered += c.delivered;
    }
  for (const auto& [token, times] : lines_in_files()) lines += times;
  const uint64_t taken = nodes_.at("d0")->intake().events;
  if (taken < delivered || taken > delivered + forgettable_ || taken != lines)
    complain("b0 delivered " + std::to_string(delivered) + " events, d0 accepted " + std::to_string(taken) +
             ", and its files have " + std::to_string(lines));
}

void BrokerSim::complain(std::string what) {
  if (complaints_.size() < 10) complaints_.push_back(std::move(what));
}

std::string BrokerSim::describe() const {
  std::string out = "seed " + std::to_string(seed_) + ": " + shape_.to_string() + ", " + std::to_string(next_token_) +
                    " messages, " + std::to_string(crashes_) + " crashes\n";
  for (const auto& [name, node] : nodes_) out += node->describe();
  for (const auto* clients : {&publishers_, &subscribers_})
    for (const auto& c : *clients) out += c->describe();
  return out;
}

}  // namespace ph::sim

#include "service/events/remote_wills.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/passed_nodes.h"

namespace ph::relay {
namespace {

constexpr std::string_view kWillPrefix = stored::prefix("remote_will");
constexpr uint8_t kWillVersion = stored::version("remote_will");
constexpr size_t kWillTargetAt = kWillPrefix.size() + 16;
constexpr size_t kWillKeyBytes = kWillTargetAt + 3 * sizeof(uint64_t);
constexpr size_t kWillCost = 400;  // of memory, besides its texts
constexpr size_t kWillsAtOnce = 1000;
constexpr size_t kWillIdsPerReport = 4096;
constexpr Duration kFirstReportAgain = 2s;  // and twice as long each time
constexpr unsigned kWillReportsMax = 10;
constexpr Duration kUnknownSiteFor = 10min;  // longer than the first report of a site behind a relay takes

/// Returns the beginning of the keys of one route's wills. The first mark keeps the sites apart whose events a relay
/// has adopted.
std::string wills_of(uint64_t target, const event::Block& block) {
  std::string out = std::string(kWillPrefix).append(block.id.origin.bytes());
  put_fixed(out, target);
  put_fixed(out, fnv1a(block.category, fnv1a(event::marks_of(block).substr(0, event::NodeMark::kSize))));
  return out;
}

std::string key_of_will(std::string route, uint64_t id) {
  put_fixed(route, id);
  return route;
}

uint64_t id_of_will(ByteView key) {
  return Reader(key.substr(kWillKeyBytes - sizeof(uint64_t))).fixed<uint64_t>();
}

/// A device has left a site that is cut off, and has retained "online" at another one. Its will would replace that.
bool has_moved(const std::optional<port::Message>& value, const NodeId& site, Duration down_for) {
  constexpr Duration kUnnoticedMax = 5min;  // the link was down before its state said so
  return value && !event::has_origin(value->provenance, site) && value->age < down_for + kUnnoticedMax;
}

}  // namespace

size_t RemoteWills::cost_of(const Record& r) {
  return kWillCost + r.marks.size() + r.category.size() + r.sent_topic.size() + r.topic.size() + r.payload.size() +
         r.properties.size();
}

void RemoteWills::insert(Origin& origin, std::string key, Record record) {
  origin.bytes += cost_of(record);
  bytes_ += cost_of(record);
  ++counters_.remote_wills;
  origin.wills.emplace(std::move(key), Will{std::move(record)});
}

RemoteWills::Wills::iterator RemoteWills::erase(Origin& origin, Wills::iterator will) {
  origin.bytes -= cost_of(will->second.record);
  bytes_ -= cost_of(will->second.record);
  --counters_.remote_wills;
  changes_.remove(will->first);
  return origin.wills.erase(will);
}

void RemoteWills::write() {
  if (!changes_.empty()) committer_.request_alone(std::exchange(changes_, {}), [] {}, commit::Sync::later);
}

Result<> RemoteWills::load(port::KeyedStore& store) {
  return store.scan(kWillPrefix, [this](ByteView key, ByteView value) {
    if (Reader(value).varint() > kWillVersion) return true;
    auto record = key.size() == kWillKeyBytes ? peer::unpack<Record>(value) : std::nullopt;
    const auto origin = NodeId::from_bytes(key.substr(kWillPrefix.size(), 16));
    if (record && origin) {
      insert(origins_[*origin], std::string(key), std::move(*record));
    } else {
      stored::removing("remote_will", key);
      changes_.remove(std::string(key));
    }
    return true;
  });
}

void RemoteWills::keep_targets(const std::set<uint64_t>& targets) {
  for (auto& [id, origin] : origins_)
    for (auto will = origin.wills.begin(); will != origin.wills.end();) {
      const auto target = Reader(ByteView(will->first).substr(kWillTargetAt)).fixed<uint64_t>();
      will = targets.contains(target) || will->second.record.unreported ? std::next(will) : erase(origin, will);
    }
  write();
}

// --- from the sites

void RemoteWills::add(uint64_t target, const event::OfferedValue& will, const port::Message& message) {
  const event::Block& block = will.message;
  Origin& origin = origins_[block.id.origin];
  const std::string route = wills_of(target, block);
  order_.note(route, block, true);
  std::string key = key_of_will(route, will.will);
  if (origin.wills.contains(key)) return;
  Record record{kWillVersion,
                std::string(event::marks_of(block)),
                block.category,
                block.topic,
                message.topic,
                std::string(message.payload.view()),
                message.properties,
                message.qos,
                message.retain,
                message.keeps_command,
                message.expiry_seconds_plus_one,
                will.will_delay};
  if (origin.bytes + cost_of(record) > kSiteBytesMax || bytes_ + cost_of(record) > kBytesMax) {
    ++counters_.remote_wills_refused;
    return log_warn("remote_will_refused", {{"node", block.node_name}, {"effect", "it is not published in an outage"}});
  }
  changes_.put(key, peer::pack(record));
  insert(origin, std::move(key), std::move(record));
  // The site is back, although its state does not say so yet. This client has connected during the outage.
  if (origin.down_since) {
    origin.down_since = loop_.now();
    origin.due = loop_.now() + kPublishAfter;
  }
  write();
}

std::optional<link::RetainedRequest> RemoteWills::take(uint64_t target, const event::Block& block,
                                                       const event::WillList& list) {
  Origin& origin = origins_[block.id.origin];
  const std::string route = wills_of(target, block);
  order_.note(route, block, list.restarts || !list.ended.empty());
  for (const uint64_t id : list.ended)
    if (const auto will = origin.wills.find(key_of_will(route, id)); will != origin.wills.end()) erase(origin, will);
  uint64_t sum = 0;
  auto will = list.restarts || list.sum ? origin.wills.lower_bound(route) : origin.wills.end();
  while (will != origin.wills.end() && will->first.starts_with(route)) {
    Record& record = will->second.record;
    if (list.restarts && !record.unreported) {
      will = erase(origin, will);
      continue;
    }
    record.marks = event::marks_of(block);  // the site may have come back through another relay
    sum += id_of_will((will++)->first);
  }
  write();
  if (!list.sum || *list.sum == sum) return std::nullopt;
  return link::RetainedRequest{
      .marks = std::string(event::marks_of(block)), .category = block.category, .wills_differ = true};
}

// --- time

void RemoteWills::tick(const Node& node) {
  const Instant now = loop_.now();
  size_t left = kWillsAtOnce;
  for (auto& [id, origin] : origins_) {
    const std::optional<Site> site = node.site_of(id);
    const bool connected = site && site->connected;
    if (connected == origin.down_since.has_value()) {
      origin.down_since = connected ? std::nullopt : std::optional(now);
      origin.due = connected ? now : now + kPublishAfter;
      origin.reports = 0;
      for (auto& [key, will] : origin.wills) will.published = false;
    }
    if (now < origin.due) continue;
    if (connected)
      report(origin, node);
    else if (site)
      publish_due(id, origin, *site, node, left);
    else if (now - origin.down_since.value_or(now) >= kUnknownSiteFor)
      while (!origin.wills.empty()) erase(origin, origin.wills.begin());
  }
  std::erase_if(origins_, [](const auto& entry) { return entry.second.wills.empty(); });
  write();
  order_.ask(now, node.answer);
}

void RemoteWills::publish_due(const NodeId& id, Origin& origin, const Site& site, const Node& node, size_t& left) {
  const Instant now = loop_.now();
  origin.due = Instant::max();
  for (auto& [key, will] : origin.wills) {
    Record& r = will.record;
    if (will.published) continue;
    const Instant due =
        origin.down_since.value_or(now) + std::max<Duration>(kPublishAfter, std::chrono::seconds(r.delay));
    if (due > now || left == 0) {
      origin.due = std::min(origin.due, due);
      continue;
    }
    will.published = true;
    const Duration down_for = now - origin.down_since.value_or(now);
    if (!site.may_send(r.sent_topic) || (r.retain && has_moved(node.retained(r.topic), id, down_for))) continue;
    --left;
    if (!std::exchange(r.unreported, true)) changes_.put(key, peer::pack(r));
    // Without a stamp, it loses against each value of its site, and no route offers it to another one.
    port::Message message{.topic = r.topic,
                          .payload = Slice(std::string(r.payload)),
                          .qos = r.qos,
                          .retain = r.retain,
                          .expiry_seconds_plus_one = r.expiry_seconds_plus_one,
                          .properties = r.properties,
                          .ungranted_sender = std::string(port::kNoSender),
                          .keeps_command = r.keeps_command};
    node.broker.publish(std::move(message), guarded(alive_, [this, id, name = key](const Result<>& outcome) {
                          if (outcome) ++counters_.remote_wills_published;
                          const auto of = origins_.find(id);
                          if (outcome || of == origins_.end() || !of->second.wills.contains(name)) return;
                          of->second.wills.at(name).published = false;
                          of->second.due = Instant::min();
                        }));
  }
}

/// A site may never answer, because it now sends to another member of this cluster. Its wills are then out of date.
void RemoteWills::report(Origin& origin, const Node& node) {
  std::map<std::pair<ByteView, ByteView>, link::RetainedRequest> requests;  // by marks and category
  const bool gives_up = origin.reports == kWillReportsMax;
  for (auto will = origin.wills.begin(); will != origin.wills.end();) {
    const Record& r = will->second.record;
    if (r.unreported && !gives_up) {
      link::RetainedRequest& request = requests[{r.marks, r.category}];
      request.marks = r.marks;
      request.category = r.category;
      request.published_wills.push_back(id_of_will(will->first));
      if (request.published_wills.size() == kWillIdsPerReport) node.answer(std::exchange(request, {}));
    }
    will = r.unreported && gives_up ? erase(origin, will) : std::next(will);
  }
  for (const auto& [way, request] : requests)
    if (request.is_answer()) node.answer(request);
  origin.due = requests.empty() ? Instant::max() : loop_.now() + kFirstReportAgain * (1U << origin.reports++);
}

}  // namespace ph::relay

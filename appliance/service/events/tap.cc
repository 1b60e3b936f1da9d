#include "service/events/tap.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "codec/event/block.h"
#include "service/events/message_age.h"

namespace ph::relay {
namespace {

constexpr size_t kMessageCost = 512;  // memory of a waiting message besides its own bytes

using FarParts = std::vector<std::pair<const std::string*, uint64_t>>;

std::string encode(const FarParts& far) {
  std::string out;
  put_varint(out, far.size());
  for (const auto& [route, sequence] : far) {
    put_sized(out, *route);
    put_varint(out, sequence);
  }
  return out;
}

}  // namespace

Tap::Tap(NodeId self, std::vector<TapRoute> routes, Match match, port::Loop& loop, commit::Committer& committer,
         SeenEvents* seen, EntryFilters* filters)
    : self_(self),
      ingress_(loop.random().stream_id()),
      routes_(std::move(routes)),
      match_(std::move(match)),
      loop_(loop),
      committer_(committer),
      seen_(seen),
      filters_(filters) {}

Tap::~Tap() {
  *alive_ = false;
}

std::optional<Instant> Tap::Waiting::part_done(const Result<>& part) {
  if (!part) outcome = part;
  std::optional<Instant> earliest;
  for (std::shared_ptr<Waiting> one = shared_from_this(); one && --one->parts == 0;
       one = std::exchange(one->next, {})) {
    one->done(one->outcome);
    if (!earliest) earliest = one->retained_at;
  }
  return earliest;
}

bool Tap::filter(size_t route, event::Block& message, EntryFilters::Dropped& dropped) const {
  message.category = routes_[route].category;
  if (!filters_ || !filters_->filter_of(route)) return true;
  if (!filters_->filter_message(route, message.category, message.payload, dropped)) return false;
  intake::mask_context(*filters_->filter_of(route), message);
  return true;
}

/// Takes the texts from the message.
event::Block Tap::head_of(port::Message& message) const {
  event::Block block;
  block.kind = event::BlockKind::message;
  block.id.origin = self_;
  block.events = 1;
  block.accepted_at = loop_.wall_now();
  if (filters_) block.node_name = filters_->node_name();
  block.file = std::move(message.publisher.source);
  block.payload = message.payload;
  block.topic = std::move(message.topic);
  block.qos = message.qos;
  block.retain = message.retain;
  block.expiry_seconds_plus_one = message.expiry_seconds_plus_one;
  block.properties = std::move(message.properties);
  block.stamp = message.stamp;
  if (block.retain || block.expiry_seconds_plus_one != 0)
    block.published = publish_time(clock_, loop_.now(), {message.age, message.age_exact});
  return block;
}

std::optional<event::Block> Tap::block_of(size_t route, port::Message message) const {
  if (std::ranges::count(match_(message.topic), route) == 0 ||
      message.topic.size() + message.properties.size() + message.payload.size() > kMessageMax)
    return std::nullopt;
  EntryFilters::Dropped not_counted;  // they were counted when the message was published
  event::Block block = head_of(message);
  // A mask in the topic removes the stamp.
  if (!filter(route, block, not_counted) || block.stamp != message.stamp) return std::nullopt;
  return block;
}

/// Messages that are in the logs of their routes, and share one request to the committer.
struct Tap::Appended {
  size_t messages = 0;
  size_t bytes = 0;
  uint8_t qos = 0;
  bool retain = false;
  bool copied = false;  // their acknowledgement waits for the copy of a spool
  std::vector<commit::Participant*> needs{};
  FarParts far{};
  EntryFilters::Dropped dropped{};
};

/// Counts a refusal.
Result<> Tap::admit(const port::Message& message, const port::Message::Publisher& publisher,
                    std::span<const size_t> matching) {
  const auto refuse = [&](ErrorCode code, const std::string& why) {
    ++counters_.refused;
    if (publisher.refused) *publisher.refused = true;
    return fail(code, why);
  };
  if (publisher.refused && *publisher.refused)
    return refuse(spool::errors::full, "an earlier message of the publisher was refused");
  for (const size_t i : matching)
    if (routes_[i].full() || !routes_[i].room() || routes_[i].parked_full(message.topic))
      return refuse(spool::errors::full, routes_[i].name);
  if (message.qos == 0 && waiting_bytes_ > limits::kTapBytesMax) {
    ++counters_.shed;
    return refuse(spool::errors::full, "the disk does not keep up");
  }
  // Messages that do not fit into a link frame are refused here, while the publisher can still be informed.
  if (message.topic.size() + message.properties.size() + message.payload.size() > kMessageMax)
    return refuse(port::errors::never_taken, message.topic);
  return {};
}

void Tap::take(port::Message message, port::WriteBatch with, std::move_only_function<void(Result<>)> done) {
  const std::vector<size_t> matching = match_(message.topic);
  if (Result<> admitted = admit(message, message.publisher, matching); !admitted) return done(std::move(admitted));
  Appended appended;
  append(message, matching, appended);
  if (!appended.far.empty() && !message.far_key.empty()) with.put(message.far_key, encode(appended.far));
  commit(std::move(appended), std::move(message.publisher), std::move(with), std::move(done));
}

/// A part ends before a refused message, so that the answers keep their order. It also ends with each message of a far
/// route, whose PUBACK must not wait for the paths of later ones.
void Tap::take_all(port::MessageRun run, const port::MessageTap::PartDone& done) {
  Appended part;
  const auto end_part = [&](size_t end) {
    const size_t count = part.messages;
    if (count == 0) return;
    commit(std::exchange(part, {}), run.publisher, {},
           [done, first = end - count, count](const Result<>& outcome) { done(first, count, outcome.has_value()); });
  };
  for (size_t i = 0; i < run.messages.size(); ++i) {
    port::Message& message = run.messages[i];
    const std::vector<size_t> matching = match_(message.topic);
    const bool admitted = admit(message, run.publisher, matching).has_value();
    if (!admitted || std::ranges::any_of(matching, [this](size_t route) { return routes_[route].far; })) end_part(i);
    if (!admitted) {
      done(i, 1, false);
      continue;
    }
    message.publisher.source = run.publisher.source;
    append(message, matching, part);
    if (!part.far.empty()) end_part(i + 1);
  }
  end_part(run.messages.size());
}

void Tap::append(port::Message& message, std::span<const size_t> matching, Appended& to) {
  event::Block block = head_of(message);
  block.id = {self_, ingress_, next_number_, next_number_ + 1};
  ++next_number_;
  ++to.messages;
  to.bytes += matching.size() * (kMessageCost + block.topic.size() + block.properties.size() + block.payload.size());
  to.qos = block.qos;
  to.retain = block.retain;
  for (const size_t i : matching) {
    TapRoute& route = routes_[i];
    // A filter changes the block, so each route but the last one needs a copy.
    std::optional<event::Block> copy = i == matching.back() ? std::nullopt : std::optional(block);
    event::Block& stored = copy ? *copy : block;
    if (!filter(i, stored, to.dropped)) continue;
    to.copied = to.copied || (route.copied && to.qos > 0);
    const uint64_t sequence = route.log->append(Slice(event::encode(stored)), 1, stored.accepted_at);
    if (std::ranges::count(to.needs, route.log) == 0) to.needs.push_back(route.log);
    if (route.far) to.far.emplace_back(&route.name, sequence);
  }
}

void Tap::commit(Appended appended, port::Message::Publisher publisher, port::WriteBatch with,
                 std::move_only_function<void(Result<>)> done) {
  auto waiting = std::make_shared<Waiting>();
  if (publisher.refused)
    waiting->done = [refused = std::move(publisher.refused), then = std::move(done)](Result<> outcome) mutable {
      if (!outcome) *refused = true;
      then(std::move(outcome));
    };
  else
    waiting->done = std::move(done);
  waiting->parts = 1 + appended.far.size();  // the commit, and each far route
  if (appended.retain) waiting->retained_at = loop_.now();
  for (const auto& [route, sequence] : appended.far) far_[*route].emplace(sequence, waiting);
  // Far acknowledgements come in any order, as when a relay has lost a message. Subscribers here need the publisher's.
  if (const auto& latest = publisher.latest_far; latest && !appended.far.empty()) {
    const auto earlier = std::static_pointer_cast<Waiting>(std::exchange(*latest, waiting).lock());
    if (earlier && earlier->parts > 0) ++(earlier->next = waiting)->parts;
  }
  auto counted = appended.dropped.empty() ? nullptr : filters_->count(std::move(appended.dropped), with);
  waiting_bytes_ += appended.bytes;
  ++writing_;
  // A subscriber here gets a message of a far route only with its acknowledgement.
  commit::Sharing sharing{
      .wait_max = publisher.sync_wait, .batches = appended.far.empty(), .events = appended.messages};
  if (appended.far.empty() && publisher.written) sharing.readable = std::move(publisher.written);
  auto committed = [this, alive = alive_, waiting, messages = appended.messages, bytes = appended.bytes,
                    copied = appended.copied, far = std::move(appended.far),
                    counted = std::move(counted)](const Result<>& outcome) {
    if (counted) counted(outcome.has_value());
    if (!*alive) return;
    waiting_bytes_ -= bytes;
    --writing_;
    (outcome ? counters_.events : counters_.refused) += messages;
    if (!outcome)
      for (const auto& [route, sequence] : far) forget_far(*route, sequence, waiting, outcome);
    if (!outcome || !copied)
      waiting->part_done(outcome);
    else
      committer_.copies().wait([waiting] { waiting->part_done({}); });
  };
  if (appended.qos == 1)
    return committer_.request_shared(std::move(appended.needs), std::move(with), std::move(committed),
                                     std::move(sharing));
  committer_.request(std::move(appended.needs), std::move(with), std::move(committed),
                     appended.qos == 0 ? commit::Sync::later : commit::Sync::awaited);
}

bool Tap::pass_on(event::Block block, const std::string& topic, const std::string& route,
                  std::move_only_function<void(Result<>)> done) {
  std::vector<size_t> takers = match_(topic);
  if (takers.empty()) return false;
  PH_ASSERT(seen_, "a tap that passes events on knows what was taken");
  // Lines keep the positions of their file, which are bytes.
  const auto kind = block.id.last - block.id.first == 1 ? event::BlockKind::message : event::BlockKind::lines;
  const auto scope = [](const std::string& name) { return "t/" + name; };
  std::vector<size_t> had;  // at its ingress here
  if (block.id.origin == self_ && block.kind == event::BlockKind::message) had = match_(block.topic);
  std::erase_if(takers, [&](size_t i) {
    return routes_[i].name == route || std::ranges::find(had, i) != had.end() ||
           seen_->unseen(scope(routes_[i].name), kind, block.id).empty();
  });
  if (takers.empty()) return false;
  for (size_t i : takers)
    if (routes_[i].full()) {
      done(fail(spool::errors::full, routes_[i].name));
      return true;
    }
  auto marks = std::make_shared<SeenEvents::Marks>();
  seen_->mark(scope(route), kind, block.id, *marks);  // it does not come back to where it came from
  block.kind = event::BlockKind::message;
  block.topic = topic;
  std::vector<commit::Participant*> needs;
  EntryFilters::Dropped dropped;
  for (size_t i : takers) {
    seen_->mark(scope(routes_[i].name), kind, block.id, *marks);
    event::Block stored = block;
    if (!filter(i, stored, dropped)) continue;
    routes_[i].log->append(Slice(event::encode(stored)), 1, block.accepted_at);
    needs.push_back(routes_[i].log);
  }
  port::WriteBatch entries;
  seen_->put(*marks, entries);
  const size_t count = needs.size();
  auto counted = dropped.empty() ? nullptr : filters_->count(std::move(dropped), entries);
  committer_.request(std::move(needs), std::move(entries),
                     [this, alive = alive_, marks, count, counted = std::move(counted),
                      done = std::move(done)](const Result<>& outcome) mutable {
                       if (counted) counted(outcome.has_value());
                       if (!*alive) return;
                       if (!outcome) {
                         seen_->undo(*marks);
                         return done(outcome);
                       }
                       seen_->durable(*marks);
                       counters_.passed_on += count;
                       committer_.copies().wait([alive, done = std::move(done)]() mutable {
                         if (*alive) done({});
                       });
                     });
  return true;
}

void Tap::forget_far(const std::string& route, uint64_t sequence, const std::shared_ptr<Waiting>& waiting,
                     const Result<>& why) {
  auto [from, to] = far_[route].equal_range(sequence);
  for (auto it = from; it != to; ++it) {
    if (it->second != waiting) continue;
    far_[route].erase(it);
    waiting->part_done(why);
    return;
  }
}

/// Returns whether a publish still has to wait for the end of its path.
bool Tap::is_far(const std::string& route, uint64_t sequence) const {
  const auto known = std::ranges::find(routes_, route, &TapRoute::name);
  if (known == routes_.end() || !known->far || sequence >= known->log->durable_end()) return false;
  const auto reached = far_done_.find(route);
  return reached == far_done_.end() || !reached->second.contains(sequence, sequence + 1);
}

void Tap::continue_far(FarWaits waits) {
  for (auto& [route, publishes] : waits)
    for (auto& [sequence, waiting] : publishes)
      if (is_far(route, sequence))
        far_[route].emplace(sequence, std::move(waiting));
      else
        waiting->part_done({});
}

void Tap::resume_far(const std::string& waits_for, port::Task done) {
  auto waiting = std::make_shared<Waiting>();
  waiting->done = [done = std::move(done)](const Result<>&) mutable { done(); };
  waiting->parts = 1;
  Reader in(waits_for);
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const std::string route(in.sized());
    const uint64_t sequence = in.varint();
    if (!in.ok() || !is_far(route, sequence)) continue;
    ++waiting->parts;
    far_[route].emplace(sequence, waiting);
  }
  if (!in.ok() || !in.at_end()) log_error("far_record_damaged", {{"bytes", waits_for.size()}});
  waiting->part_done({});
}

void Tap::far_reached(const std::string& route, link::Range records) {
  far_done_[route].add(records.first, records.last);
  auto it = far_.find(route);
  if (it == far_.end()) return;
  auto& waiting = it->second;
  for (auto next = waiting.lower_bound(records.first); next != waiting.end() && next->first < records.last;
       next = waiting.lower_bound(records.first)) {
    auto who = next->second;
    waiting.erase(next);
    if (const auto retained_at = who->part_done({})) on_far_value({loop_.now() - *retained_at});
  }
}

}  // namespace ph::relay

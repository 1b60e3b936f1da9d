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

const std::vector<size_t>& Tap::match(std::string_view topic) const {
  match_(topic, matching_);
  return matching_;
}

/// Sets all that a message has of its own, except for its id, its time and its payload.
void Tap::describe(const port::MessageRun::Row& row, const port::MessageRun::Texts& texts, event::Block& block) const {
  block.kind = event::BlockKind::message;
  block.id.origin = self_;
  block.events = 1;
  block.node_name = filters_ ? ByteView(filters_->node_name()) : ByteView();
  block.file = row.publisher ? ByteView(row.publisher->source) : ByteView();
  block.topic = texts.topic;
  block.qos = row.qos;
  block.retain = row.retain;
  block.expiry_seconds_plus_one = row.expiry_seconds_plus_one;
  block.properties = texts.properties;
  block.stamp = row.stamp;
  const bool ages = block.retain || block.expiry_seconds_plus_one != 0;
  block.published = ages ? publish_time(clock_, loop_.now(), {row.age, row.age_exact}) : event::PublishTime();
}

std::optional<event::Block> Tap::block_of(size_t route, const port::Message& message) const {
  const port::MessageRun::Texts texts{message.topic, message.properties, message.payload.view()};
  if (std::ranges::count(match(message.topic), route) == 0 || texts.size() > kMessageMax) return std::nullopt;
  EntryFilters::Dropped not_counted;  // they were counted when the message was published
  event::Block block{.accepted_at = loop_.wall_now(), .payload = message.payload};
  describe(port::MessageRun::row_of(message), texts, block);
  // A mask in the topic removes the stamp.
  if (!filter(route, block, not_counted) || block.stamp != message.stamp) return std::nullopt;
  return block;
}

/// Consecutive messages of a run that are in the logs of their routes, and share one request to the committer.
struct Tap::Part {
  size_t first = 0;
  size_t messages = 0;
  size_t bytes = 0;
  uint8_t qos = 0;  // the highest
  bool retain = false;
  bool copied = false;  // their acknowledgement waits for the copy of a spool
  bool awaits_readable = false;
  Duration sync_wait = Duration::max();
  std::vector<std::shared_ptr<port::Publisher>> publishers{};  // that wait for an answer
  std::vector<commit::Participant*> needs{};
  port::WriteBatch entries{};
  FarParts far{};
  EntryFilters::Dropped dropped{};
};

/// Counts a refusal. `part_bytes`: of the messages before it that are not committed yet.
Result<> Tap::admit(const port::MessageRun& run, size_t row, std::span<const size_t> matching, size_t part_bytes) {
  const port::MessageRun::Texts texts = run.texts(row);
  const uint8_t qos = run.row(row).qos;
  port::Publisher* const publisher = qos > 0 ? run.row(row).publisher.get() : nullptr;
  const auto refuse = [&](ErrorCode code, const std::string& why) {
    ++counters_.refused;
    if (publisher) publisher->refused = true;
    return fail(code, why);
  };
  if (publisher && publisher->repeats_all && publisher->refused)
    return refuse(spool::errors::full, "an earlier message of the publisher was refused");
  for (const size_t i : matching)
    if (routes_[i].full() || !routes_[i].room() || routes_[i].parked_full(texts.topic))
      return refuse(spool::errors::full, routes_[i].name);
  if (qos == 0 && waiting_bytes_ + part_bytes > limits::kTapBytesMax) {
    ++counters_.shed;
    return refuse(spool::errors::full, "the disk does not keep up");
  }
  // Messages that do not fit into a link frame are refused here, while the publisher can still be informed.
  if (texts.size() > kMessageMax) return refuse(port::errors::never_taken, std::string(texts.topic));
  return {};
}

/// A part ends before a refused message, so that the answers keep their order. A message of a far route is a part of
/// its own, because its PUBACK must not wait for the paths of others.
void Tap::take_run(const port::MessageRun& run, port::MessageTap::Progress progress) {
  const auto reports = std::make_shared<port::MessageTap::Progress>(std::move(progress));
  message_.accepted_at = loop_.wall_now();
  Part part;
  const auto end_part = [&] {
    if (part.messages > 0) commit(std::exchange(part, {}), reports);
  };
  std::vector<size_t> matching = std::move(matching_);  // a report may call matches()
  for (size_t row = 0; row < run.size(); ++row) {
    match_(run.texts(row).topic, matching);
    const Result<> admitted = admit(run, row, matching, part.bytes);
    if (!admitted || std::ranges::any_of(matching, [this](size_t route) { return routes_[route].far; })) end_part();
    if (!admitted) {
      reports->done(row, 1, admitted);
      continue;
    }
    append(run, row, matching, part);
    if (!part.far.empty()) end_part();
  }
  matching_ = std::move(matching);
  message_.payload = {};
  end_part();
}

void Tap::append(const port::MessageRun& run, size_t row, std::span<const size_t> matching, Part& to) {
  const port::MessageRun::Row& from = run.row(row);
  const port::MessageRun::Texts texts = run.texts(row);
  if (to.messages++ == 0) to.first = row;
  to.bytes += matching.size() * (kMessageCost + texts.size());
  to.qos = std::max(to.qos, from.qos);
  to.retain = to.retain || from.retain;
  to.awaits_readable = to.awaits_readable || from.awaits_readable;
  if (from.qos > 0) to.sync_wait = std::min(to.sync_wait, from.sync_wait);
  if (from.qos > 0 && from.publisher && (to.publishers.empty() || to.publishers.back() != from.publisher))
    to.publishers.push_back(from.publisher);
  message_.id = {self_, ingress_, next_number_, next_number_ + 1};
  ++next_number_;
  for (const size_t i : matching) {
    TapRoute& route = routes_[i];
    describe(from, texts, message_);  // the filter of the previous route may have changed it
    message_.payload = run.payload(row);
    if (!filter(i, message_, to.dropped)) continue;
    to.copied = to.copied || (route.copied && from.qos > 0);
    event::encode_header(message_, records_.head());
    const uint64_t sequence = route.log->append(records_.finish(message_.payload.view()), 1, message_.accepted_at);
    if (std::ranges::count(to.needs, route.log) == 0) to.needs.push_back(route.log);
    if (route.far) to.far.emplace_back(&route.name, sequence);
  }
  if (!from.entries) return;
  to.entries.append(std::move(from.entries->batch));
  if (!to.far.empty() && !from.entries->far_key.empty()) to.entries.put(from.entries->far_key, encode(to.far));
}

void Tap::commit(Part part, const std::shared_ptr<port::MessageTap::Progress>& progress) {
  auto waiting = std::make_shared<Waiting>();
  waiting->parts = 1 + part.far.size();  // the commit, and each far route
  if (part.retain) waiting->retained_at = loop_.now();
  for (const auto& [route, sequence] : part.far) far_[*route].emplace(sequence, waiting);
  // Far acknowledgements come in any order, as when a relay has lost a message. Subscribers here need the publisher's.
  if (!part.far.empty() && !part.publishers.empty()) {
    PH_ASSERT(part.messages == 1, "a message of a far route is a part of its own");
    const auto earlier =
        std::static_pointer_cast<Waiting>(std::exchange(part.publishers[0]->latest_far, waiting).lock());
    if (earlier && earlier->parts > 0) ++(earlier->next = waiting)->parts;
  }
  waiting->done = [progress, first = part.first, count = part.messages,
                   publishers = std::move(part.publishers)](const Result<>& outcome) {
    if (!outcome)
      for (const auto& publisher : publishers) publisher->refused = true;
    progress->done(first, count, outcome);
  };
  auto counted = part.dropped.empty() ? nullptr : filters_->count(std::move(part.dropped), part.entries);
  waiting_bytes_ += part.bytes;
  ++writing_;
  // The origin of a far event waits for each hop, and a subscriber here gets it only with its acknowledgement.
  const bool waits_far = !part.far.empty();
  commit::Sharing sharing{
      .wait_max = part.sync_wait, .batches = !waits_far, .shows = !waits_far, .events = part.messages};
  if (!waits_far && part.awaits_readable)
    sharing.readable = [progress, first = part.first, count = part.messages] { progress->readable(first, count); };
  auto committed = [this, alive = alive_, waiting, messages = part.messages, bytes = part.bytes, copied = part.copied,
                    far = std::move(part.far), counted = std::move(counted)](const Result<>& outcome) {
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
  if (part.qos == 1)
    return committer_.request_shared(std::move(part.needs), std::move(part.entries), std::move(committed),
                                     std::move(sharing));
  if (part.qos == 0 && !waits_far)
    return committer_.request_shown(std::move(part.needs), std::move(part.entries), std::move(committed));
  committer_.request(std::move(part.needs), std::move(part.entries), std::move(committed),
                     part.qos == 0 ? commit::Sync::later : commit::Sync::awaited);
}

bool Tap::pass_on(event::Block block, const std::string& topic, const std::string& route,
                  std::move_only_function<void(Result<>)> done) {
  std::vector<size_t> takers = match(topic);
  if (takers.empty()) return false;
  PH_ASSERT(seen_, "a tap that passes events on knows what was taken");
  // Lines keep the positions of their file, which are bytes.
  const auto kind = block.id.last - block.id.first == 1 ? event::BlockKind::message : event::BlockKind::lines;
  const auto scope = [](const std::string& name) { return "t/" + name; };
  std::vector<size_t> had;  // at its ingress here
  if (block.id.origin == self_ && block.kind == event::BlockKind::message) had = match(block.topic);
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

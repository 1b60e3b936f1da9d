#include "service/events/mqtt_target.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/coding.h"
#include "base/fill_template.h"
#include "base/guarded.h"
#include "base/hash.h"
#include "base/log.h"
#include "codec/event/original_text.h"
#include "codec/event/passed_nodes.h"
#include "codec/event/replayed.h"
#include "codec/event/retained_state.h"
#include "codec/event/reused_block.h"
#include "codec/mqtt/properties.h"
#include "codec/mqtt/text.h"
#include "port/strand_source.h"
#include "service/events/message_age.h"

namespace ph::relay {
namespace {

constexpr size_t kMqttBatchBytes = 64UL * 1024;
constexpr size_t kMqttSettlingMax = 8;

void append_topic(std::string& out, std::string_view text, std::initializer_list<TemplateWord> words) {
  append_template(out, text, words, [&out](const TemplateWord& found) {
    // A certificate for "shop-18/door" must not reach the topics of shop-18.
    const bool is_sender = found.word == "{sender}";
    out.append(found.value);
    for (char& c : std::span(out).last(found.value.size()))
      if (c == '+' || c == '#' || c == '\0' || (is_sender && (c == '/' || c == '{'))) c = '_';
  });
}

/// Returns `text` as an empty string, with its memory unless that has an unusual size.
std::string emptied(std::string& text) {
  constexpr size_t kKeptMax = 1024;
  std::string taken = std::move(text);
  taken.clear();
  if (taken.capacity() > kKeptMax) taken.shrink_to_fit();
  return taken;
}

/// Returns true if a client has published the message at another member, so that the subscribers have had it.
bool returns_to(const port::Peers* cluster, const event::Block& block) {
  return cluster && block.kind == event::BlockKind::message &&
         std::ranges::any_of(cluster->nodes(),
                             [&](const auto& n) { return !n.id.is_zero() && event::returns_from(block, n.id); });
}

uint64_t identity_hash(const event::EventId& id) {
  if (id.origin.is_zero()) return 0;
  return mix_bits(mix_bits(fnv1a(id.origin.bytes()) + id.stream.value) + id.first);
}

}  // namespace

std::string_view publish_fault(const event::Block& block, std::string_view topic) {
  if (!mqtt::topic_valid(topic) || !mqtt::utf8_valid(topic) || topic.size() > UINT16_MAX || block.qos > 2)
    return "mqtt.bad_topic";
  if (!mqtt::forwardable(block.properties)) return "mqtt.bad_properties";
  return topic == "$SYS" || topic.starts_with("$SYS/") ? kReservedTopic : "";  // only the broker publishes there
}

std::string fill_node(std::string text, std::string_view site, std::string_view node) {
  for (auto [word, value] : {std::pair{std::string_view("{site}"), site}, {std::string_view("{node}"), node}})
    for (size_t at = text.find(word); at != text.npos; at = text.find(word, at + value.size()))
      text.replace(at, word.size(), value);
  return text;
}

std::string fill_topic(std::string_view topic_template, std::string_view topic, std::string_view category,
                       std::string_view origin) {
  std::string out;
  append_topic(out, topic_template,
               {{"{topic}", topic.empty() ? category : topic}, {"{category}", category}, {"{origin}", origin}});
  return out;
}

port::Message& MqttTarget::Sending::add() {
  if (size_ == all_.size()) all_.emplace_back();
  return all_[size_++];
}

void MqttTarget::Sending::keep_only(std::span<const size_t> indexes) {
  for (size_t i = 0; i < indexes.size(); ++i)
    if (indexes[i] != i) std::swap(all_[i], all_[indexes[i]]);
  for (port::Message& message : messages().subspan(indexes.size()))
    message = {.topic = emptied(message.topic),
               .properties = emptied(message.properties),
               .ungranted_sender = emptied(message.ungranted_sender)};
  size_ = indexes.size();
}

MqttTarget::MqttTarget(std::string topic_template, port::EventSource& source, port::MessageSink& sink, port::Loop& loop,
                       Tap* tap, std::string site, std::optional<envelope::Here> envelope, const port::Peers* cluster)
    : template_(std::move(topic_template)),
      source_(source),
      sink_(sink),
      loop_(loop),
      tap_(tap),
      here_{{}, {}, std::move(site)},
      envelope_(std::move(envelope)),
      cluster_(cluster),
      retry_(loop.make_timer()) {}

MqttTarget::~MqttTarget() {
  source_.on_ready([] {});
}

void MqttTarget::start() {
  // Events below the cursor are at the end of their path, even if a crash prevented the record of that.
  for (const port::OpenStream& open : source_.open_streams()) source_.far_advanced(open.stream, open.settled);
  source_.on_ready([this] { pump_.soon(); });
  source_.on_closed([](StreamId) {});
  pump_.start();
}

void MqttTarget::finish() {
  phase_ = std::max(phase_, Phase::finishing);
  pump_.soon();
}

void MqttTarget::stop() {
  ask_answer();  // the cursor then passes a batch that the broker has completed
  phase_ = Phase::stopped;
  settle_published();
  retry_->cancel();
  if (published && drained()) published->remove();
}

uint64_t MqttTarget::id() const {
  return fnv1a(template_, fnv1a(source_.route()));
}

void MqttTarget::pump() {
  if (slice_.answer) return ask_answer();  // which ends the batch, and runs this again
  if (phase_ == Phase::stopped || batch_ || cursor_.settling >= kMqttSettlingMax || !has_more()) return;
  batch_ = std::exchange(upcoming_, std::nullopt);
  if (!sink_.remembers() || cursor_.begun == batch_->stream) return publish_batch();
  settle_published();
  cursor_.begun = batch_->stream;
  settle({batch_->stream, batch_->first}, [this] { publish_batch(); });
}

/// Returns true if a further batch waits. Otherwise the source reports the next one, which runs pump().
bool MqttTarget::has_more() {
  if (!upcoming_ && phase_ == Phase::running) upcoming_ = port::batch_of(source_.next(kMqttBatchBytes));
  return upcoming_.has_value();
}

void MqttTarget::publish_batch() {
  reading_ = {.position = batch_->first};
  next_slice();
}

bool MqttTarget::needs_mark(const Piece& piece) const {
  const event::Block& block = piece.block;
  return published && block.kind == event::BlockKind::message && block.qos == 0 && !block.hops.empty() && !block.gap &&
         !piece.offered;
}

/// Commits the cursor behind messages that are answered.
void MqttTarget::settle(Progress progress, port::Task then) {
  ++cursor_.settling;
  auto settled = guarded(alive_, [this, progress, then = std::move(then)]() mutable {
    --cursor_.settling;
    source_.far_advanced(progress.stream, progress.upto);
    if (phase_ != Phase::stopped) then();
  });
  auto commit = [this, progress, done = std::move(settled)]() mutable {
    const auto [stream, upto, events] = progress;
    sink_.settle(stream, upto, source_.advance_entries(stream, upto, events), std::move(done),
                 !source_.syncs_before_release());
  };
  source_.when_written(progress.stream, progress.upto, guarded(alive_, [this, work = std::move(commit)]() mutable {
                         port::in_turn(source_, std::move(work));
                       }));
}

void MqttTarget::settle_published() {
  if (const auto progress = std::exchange(cursor_.unsettled, std::nullopt)) settle(*progress, [this] { pump_.soon(); });
}

std::string MqttTarget::topic_of(const event::Block& block) const {
  std::string topic;
  write_topic(block, topic);
  return topic;
}

void MqttTarget::write_topic(const event::Block& block, std::string& out) const {
  // The receiver has put the certified name into the block. If a relay has brought none, the id still tells senders
  // apart.
  std::string_view sender = block.node_name.empty() && block.hops.empty() ? here_.node : block.node_name;
  std::string id;
  if (sender.empty() && !block.hops.empty() && template_.contains("{sender}")) sender = id = block.id.origin.hex();
  out.clear();
  append_topic(out, template_,
               {{"{topic}", block.topic.empty() ? block.category : block.topic},
                {"{category}", block.category},
                {"{origin}", envelope::site_of(block, here_.site)},
                {"{sender}", sender}});
}

/// Makes piece_ the next block of the batch that has something to publish, unless it is still open. Returns false at
/// the end of the batch. core/link/packed.h has the format.
bool MqttTarget::read_piece() {
  const Slice& packed = batch_->packed;
  while (!piece_.open) {
    Reader in(packed.view().substr(reading_.offset));
    const uint64_t span = in.varint();
    const size_t size = in.sized().size();
    if (!in.ok() || span == 0 || span > batch_->last - reading_.position) {
      event::recycle(piece_.block);
      return false;
    }
    reading_.offset = packed.size() - in.rest().size();
    piece_.first = reading_.position;
    piece_.last = reading_.position += span;
    piece_.offset = 0;
    piece_.offered = piece_.second_hand = piece_.returned = false;
    piece_.open = unpack(packed.sub(reading_.offset - size, size));
  }
  return true;
}

/// Decodes a block into piece_. Returns false if it is left out.
bool MqttTarget::unpack(const Slice& encoded) {
  event::Block& block = piece_.block;
  const auto reject = [&](uint64_t events, const std::string& fault) {
    batch_->events -= events;
    source_.rejected(batch_->stream, piece_.first, piece_.last, encoded, fault);
    return false;
  };
  if (const Result<> decoded = event::decode_into(encoded, block); !decoded)
    return reject(0, decoded.error().to_string());
  if (event::is_retained_state(block)) return unpack_state();
  if (block.gap || returns_to(cluster_, block)) return false;
  write_topic(block, piece_.topic);
  if (const std::string_view fault = publish_fault(block, piece_.topic); !fault.empty())
    return reject(block.events, std::string(fault));
  ask_sender();
  return true;
}

/// An offered value that cannot be published is no dead letter, because it is no event.
bool MqttTarget::unpack_state() {
  auto value = event::unwrap_value(piece_.block);
  if (!value || value->will != 0) return true;
  const event::Block& message = piece_.block = std::move(value->message);
  write_topic(message, piece_.topic);
  const std::string& topic = piece_.topic;
  const bool may_be_forgotten = link::has_first_topic(message.stamp, topic);  // the broker checks whether it is
  if ((returns_to(cluster_, message) && !may_be_forgotten) || !publish_fault(message, topic).empty()) return false;
  // Under another topic, a returned command would be a value that no client has published.
  if (value->returned && (topic != message.topic || message.hops.empty())) return false;
  piece_.offered = true;
  piece_.second_hand = value->second_hand;
  piece_.returned = value->returned;
  ask_sender();
  return true;
}

void MqttTarget::ask_sender() {
  piece_.sender = {.ungranted_sender = emptied(piece_.sender.ungranted_sender)};
  sender_of(piece_.block, piece_.topic, piece_.sender);
}

/// A route of this node that also has a local target brings this node's own wills, which have no hops.
void MqttTarget::take_wills(const event::Block& block) {
  if (!retained.wills || block.hops.empty() || returns_to(cluster_, block)) return;
  if (const auto list = event::unwrap_will_list(block))
    if (const auto request = retained.wills->take(id(), block, *list)) retained.ask_for_wills(*request);
  const auto will = event::unwrap_value(block);
  if (!will) return;
  const event::Block& message = will->message;
  const std::string topic = topic_of(message);
  if (!publish_fault(message, topic).empty()) return;
  Sender sender;
  sender_of(message, topic, sender);
  retained.wills->add(id(), *will,
                      {.topic = topic,
                       .payload = envelope_ ? envelope::mqtt_payload(message, 0, *envelope_) : message.payload,
                       .qos = message.qos,
                       .retain = message.retain,
                       .expiry_seconds_plus_one = message.expiry_seconds_plus_one,
                       .properties = message.properties,
                       .keeps_command = sender.keeps_command});
}

void MqttTarget::describe_retained(Piece& piece, port::Message& message) const {
  const event::Block& block = piece.block;
  message.stamp = block.stamp;
  message.offer = port::offer_of(piece.offered, piece.second_hand);
  message.keeps_command = piece.sender.keeps_command;
  if (block.hops.empty() && !retained.of_bridge) return;
  // No summary covers a returned command, so it belongs in no digest.
  if (!piece.returned && !block.hops.empty())
    message.path =
        link::RetainedPath::of_route(block.category, template_).with_bucket(link::retained_bucket(block.topic));
  event::Block& of = piece.provenance.of;
  if (!piece.provenance.encoded || of.id.origin != block.id.origin || of.node_name != block.node_name ||
      of.hops != block.hops) {
    of.id.origin = block.id.origin;
    of.node_name = block.node_name;
    of.hops = block.hops;
    piece.provenance.encoded = std::make_shared<const std::string>(event::encode_provenance(of));
  }
  message.provenance = piece.provenance.encoded;
}

void MqttTarget::next_slice() {
  slice_.keep_only({});
  slice_.aged_at = loop_.now();
  while (slice_.size() < kSliceMessages && read_piece()) {
    const event::Block& block = piece_.block;
    if (!block.gap && block.kind == event::BlockKind::lines) {
      take_lines(piece_);
      continue;
    }
    if (!block.gap) {
      take_message(piece_);
    } else if (!event::unwrap_summary(block)) {
      take_wills(block);
    } else if (slice_.size() == 0) {
      retained.answer(block, link::RetainedPath::of_route(block.category, template_));
    } else {
      break;  // a summary describes the state after the messages before it
    }
    piece_.open = false;
  }
  if (reading_.mark != Reading::Mark::due) return send_slice();
  reading_.mark = Reading::Mark::moved;
  published->move(batch_->stream, batch_->last, guarded(alive_, [this] {
                    if (phase_ != Phase::stopped) send_slice();
                  }));
}

void MqttTarget::send_slice() {
  if (slice_.size() == 0 && passing_.waiting.empty()) return batch_published();
  pass_on_slice();
}

void MqttTarget::take_message(Piece& piece) {
  event::Block& block = piece.block;
  // Other messages have no publish time, and the wall clock of their origin may be wrong.
  const bool timed = block.published.clock != 0 || block.expiry_seconds_plus_one != 0;
  const Age age = timed ? age_of(block, clock, loop_.now(), loop_.wall_now()) : Age{};
  if (!remaining_expiry(block, age.time)) {
    if (piece.offered) return;
    batch_->events -= block.events;
    return source_.expired(batch_->stream, piece.first, piece.last);
  }
  if (envelope_) block.payload = envelope::mqtt_payload(block, 0, *envelope_);
  if (block.retain && !block.stamp && block.hops.empty() && retained.state)
    block.stamp = retained.state->next_stamp(piece.topic);
  if (!piece.offered) pass_on(piece, block.id, block.payload);
  if (needs_mark(piece)) {
    reading_.mark = std::max(reading_.mark, Reading::Mark::due);
    if (published->covers(batch_->stream, piece.first)) {
      if (!block.retain) return;
      piece.offered = static_cast<bool>(block.stamp);  // a value must arrive, unless the broker has it
    }
  }
  port::Message& message = slice_.add();
  message.topic = piece.topic;
  message.payload = std::move(block.payload);
  message.qos = block.qos;
  message.retain = block.retain;
  message.expiry_seconds_plus_one = block.expiry_seconds_plus_one;
  message.properties = block.properties;
  message.stream = batch_->stream;
  message.position = piece.first;
  message.identity = identity_hash(block.id);
  message.gateway = piece.sender.gateway;
  message.ungranted_sender = piece.sender.ungranted_sender;
  message.from_link = !block.hops.empty() && !piece.offered;
  message.age = age.time;
  message.age_exact = age.exact;
  if (block.retain) describe_retained(piece, message);
  if (block.stamp && message.from_link) retained.published_value(age);
}

/// Adds as many lines as have room. The piece stays open until its last one.
void MqttTarget::take_lines(Piece& piece) {
  const event::Block& block = piece.block;
  const ByteView lines = block.payload.view();
  while (piece.offset < lines.size()) {
    if (slice_.size() == kSliceMessages) return;
    const size_t end = std::min(lines.find('\n', piece.offset), lines.size());
    event::EventId id = block.id;
    if (!block.atomic()) {
      id.first = event::position_at(block, piece.offset);
      id.last = event::position_at(block, end + 1);
    }
    port::Message& message = slice_.add();
    message.topic = piece.topic;
    message.payload = envelope_ ? envelope::mqtt_payload(block, piece.offset, *envelope_)
                                : event::original_slice(block, piece.offset);
    pass_on(piece, id, message.payload);
    message.qos = 1;
    if (!envelope_) message.properties = envelope::mqtt_properties(block, piece.offset, here_);
    message.stream = batch_->stream;
    std::tie(message.position, message.part) = piece.place();
    message.identity = identity_hash(id);
    message.ungranted_sender = piece.sender.ungranted_sender;
    message.from_link = !block.hops.empty();
    piece.offset = end + 1;
  }
  piece.open = false;
}

void MqttTarget::pass_on(const Piece& piece, event::EventId id, const Slice& payload) {
  if (!tap_ || event::is_replayed_here(piece.block) || !tap_->matches(piece.topic)) return;
  event::Block one = piece.block;
  one.newline_added = one.truncated = one.piece = false;
  one.table.reset();
  one.id = id;
  one.events = 1;
  if (one.kind == event::BlockKind::lines) one.qos = 1;
  one.payload = payload;
  passing_.waiting.push_back({std::move(one), piece.topic});
}

/// Offers the slice to the node's own routes first, durably. The events are then complete whenever the cursor is
/// committed, and events that a full spool refuses are not delivered twice here.
void MqttTarget::pass_on_slice() {
  if (passing_.waiting.empty()) return publish_slice();
  std::vector<PassedOn> now = std::exchange(passing_.waiting, {});
  passing_.outstanding = now.size();
  for (PassedOn& p : now) {
    if (!passing_.waiting.empty()) {  // a full route has refused an earlier message, which this one must not overtake
      passing_.waiting.push_back(std::move(p));
      passed_on();
      continue;
    }
    auto again = std::make_shared<PassedOn>(p);
    const bool taken = tap_->pass_on(std::move(p.block), p.topic, source_.route(),
                                     guarded(alive_, [this, again](const Result<>& outcome) {
                                       if (!outcome) passing_.waiting.push_back(std::move(*again));
                                       passed_on();
                                     }));
    if (!taken) passed_on();
  }
}

void MqttTarget::passed_on() {
  if (--passing_.outstanding > 0 || phase_ == Phase::stopped) return;
  if (passing_.waiting.empty()) return publish_slice();
  wait_and([this] { pass_on_slice(); });
}

void MqttTarget::wait_and(port::Task then) {
  log_warn("mqtt_target_waits", {{"route", source_.route()}});
  retry_->start(kPublishRetry, std::move(then));
}

/// Publishes the whole slice at once, so that the broker distributes it in one iteration. If the broker refuses a
/// message, it also refuses the rest of the slice. So the messages keep their order when they are tried again.
void MqttTarget::publish_slice() {
  if (slice_.size() == 0) return batch_published();
  const Instant now = loop_.now();
  const Duration waited = now - std::exchange(slice_.aged_at, now);
  for (port::Message& message : slice_.messages())
    if (message.retain || message.expiry_seconds_plus_one != 0) message.age += waited;
  using Refused = port::MessageSink::Refused;
  const auto answer = std::make_shared<LazyAnswer<Refused>>(
      loop_, guarded(alive_, [this](const Refused& refused) { answered(refused); }));
  slice_.answer = answer;
  // Only the next messages and the cursor need the answer. The loop wakes for each of them anyway.
  const bool is_last = !piece_.open && reading_.position == batch_->last;
  if (is_last && phase_ == Phase::running && follows_shared_sync() && !has_more())
    follow_sync();
  else
    ask_answer();
  sink_.publish_all(slice_.messages(), [answer](Refused refused) { answer->give(std::move(refused)); });
}

void MqttTarget::ask_answer() {
  if (const auto answer = std::exchange(slice_.answer, nullptr)) answer->ask();
}

void MqttTarget::answered(const std::vector<size_t>& refused) {
  if (phase_ == Phase::stopped) return;
  if (refused.empty()) return next_slice();
  slice_.keep_only(refused);
  wait_and([this] { publish_slice(); });
}

bool MqttTarget::follows_shared_sync() const {
  return committer != nullptr && sink_.remembers() && source_.syncs_before_release();
}

/// A link brings a message every 10 ms, and their acknowledgements wait for one shared sync. A cursor behind each
/// message would cost two searches in the store, a write, and a far acknowledgement that wakes the sender. So one
/// cursor follows that sync. The sender has its own copies until then, and loses no time.
void MqttTarget::follow_sync() {
  if (std::exchange(cursor_.awaits_sync, true)) return;
  auto synced = guarded(alive_, [this] {
    ask_answer();
    cursor_.awaits_sync = false;
    settle_published();
  });
  source_.when_written(batch_->stream, batch_->last, guarded(alive_, [this, then = std::move(synced)]() mutable {
                         committer->after_sharers(std::move(then));
                       }));
}

void MqttTarget::batch_published() {
  if (sink_.remembers()) {
    const std::optional<Progress> earlier = cursor_.unsettled;
    PH_ASSERT(!earlier || earlier->stream == batch_->stream, "pump() settles a stream before it begins another");
    cursor_.unsettled = {batch_->stream, batch_->last, batch_->events + (earlier ? earlier->events : 0)};
    if (follows_shared_sync())
      follow_sync();
    else
      settle_published();
  } else {
    source_.advanced(batch_->stream, batch_->last, batch_->events, 0);
    source_.far_advanced(batch_->stream, batch_->last);
  }
  batch_.reset();
  pump_.soon();
}

}  // namespace ph::relay

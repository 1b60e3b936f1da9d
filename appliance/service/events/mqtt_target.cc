#include "service/events/mqtt_target.h"

#include <algorithm>
#include <utility>

#include "base/fill_template.h"
#include "base/guarded.h"
#include "base/hash.h"
#include "base/log.h"
#include "codec/event/original_text.h"
#include "codec/event/passed_nodes.h"
#include "codec/event/replayed.h"
#include "codec/event/retained_state.h"
#include "codec/mqtt/properties.h"
#include "codec/mqtt/text.h"
#include "port/strand_source.h"
#include "service/events/message_age.h"
#include "service/events/packed.h"

namespace ph::relay {
namespace {

constexpr size_t kMqttBatchBytes = 64UL * 1024;
constexpr size_t kMqttSettlingMax = 8;

void append_value(std::string& out, std::string_view value) {
  for (char c : value) out += (c == '+' || c == '#' || c == '\0') ? '_' : c;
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
  return fill_template(topic_template,
                       {{"{topic}", topic.empty() ? category : topic}, {"{category}", category}, {"{origin}", origin}},
                       append_value);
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

void MqttTarget::stop() {
  phase_ = Phase::stopped;
  settle_published();
  retry_->cancel();
  if (published && drained()) published->remove();
}

uint64_t MqttTarget::id() const {
  return fnv1a(template_, fnv1a(source_.route()));
}

void MqttTarget::pump() {
  if (phase_ != Phase::running || batch_ || cursor_.settling >= kMqttSettlingMax) return;
  batch_ = port::batch_of(source_.next(kMqttBatchBytes));
  if (!batch_) return;
  if (!sink_.remembers() || cursor_.begun == batch_->stream) return publish_batch();
  settle_published();
  cursor_.begun = batch_->stream;
  settle({batch_->stream, batch_->first}, [this] { publish_batch(); });
}

void MqttTarget::publish_batch() {
  unpack();
  if (std::ranges::none_of(pieces_, [this](const Piece& piece) { return needs_mark(piece); })) return next_slice();
  published->move(batch_->stream, batch_->last, guarded(alive_, [this] {
                    if (phase_ != Phase::stopped) next_slice();
                  }));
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
  port::in_turn(source_, [this, progress, done = std::move(settled)]() mutable {
    const auto [stream, upto, events] = progress;
    sink_.settle(stream, upto, source_.advance_entries(stream, upto, events), std::move(done),
                 !source_.syncs_before_release());
  });
}

void MqttTarget::settle_published() {
  if (const auto progress = std::exchange(cursor_.unsettled, std::nullopt)) settle(*progress, [this] { pump_.soon(); });
}

std::string MqttTarget::topic_of(const event::Block& block) const {
  const std::string_view site = envelope::site_of(block, here_.site);
  if (!template_.contains("{sender}")) return fill_topic(template_, block.topic, block.category, site);
  // The receiver has put the certified name into the block. If a relay has brought none, the id still tells senders
  // apart.
  std::string sender = block.node_name;
  if (sender.empty()) sender = block.hops.empty() ? here_.node : block.id.origin.hex();
  // A certificate for "shop-18/door" must not reach the topics of shop-18, and no name may become a placeholder.
  std::ranges::replace_if(sender, [](char c) { return c == '/' || c == '{'; }, '_');
  return fill_topic(fill_template(template_, {{"{sender}", sender}}, append_value), block.topic, block.category, site);
}

void MqttTarget::unpack() {
  for_each_block(batch_->packed, batch_->first, batch_->last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
    auto block = event::decode(encoded);
    std::string fault = block ? "" : block.error().to_string();
    std::string topic;
    if (block && event::is_retained_state(*block)) return unpack_state(first, last, std::move(*block));
    if (block && (block->gap || returns_to(cluster_, *block))) return;
    if (block) {
      topic = topic_of(*block);
      fault = publish_fault(*block, topic);
    }
    if (!fault.empty()) {
      batch_->events -= block ? block->events : 0;
      return source_.rejected(batch_->stream, first, last, encoded, fault);
    }
    Sender sender = sender_of(*block, topic);
    pieces_.push_back({first, last, std::move(*block), std::move(topic), std::move(sender)});
  });
}

/// An offered value that cannot be published is no dead letter, because it is no event.
void MqttTarget::unpack_state(uint64_t first, uint64_t last, event::Block block) {
  auto value = event::unwrap_value(block);
  if (!value || value->will != 0) return pieces_.push_back({first, last, std::move(block)});
  event::Block& message = value->message;
  std::string topic = topic_of(message);
  const bool may_be_forgotten = link::has_first_topic(message.stamp, topic);  // the broker checks whether it is
  if ((returns_to(cluster_, message) && !may_be_forgotten) || !publish_fault(message, topic).empty()) return;
  // Under another topic, a returned command would be a value that no client has published.
  if (value->returned && (topic != message.topic || message.hops.empty())) return;
  Sender sender = sender_of(message, topic);
  pieces_.push_back({first, last, std::move(message), std::move(topic), std::move(sender), 0, true, value->second_hand,
                     value->returned});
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
  retained.wills->add(id(), *will,
                      {.topic = topic,
                       .payload = envelope_ ? envelope::mqtt_payload(message, 0, *envelope_) : message.payload,
                       .qos = message.qos,
                       .retain = message.retain,
                       .expiry_seconds_plus_one = message.expiry_seconds_plus_one,
                       .properties = message.properties,
                       .keeps_command = sender_of(message, topic).keeps_command});
}

void MqttTarget::describe_retained(const Piece& piece, port::Message& message) const {
  const event::Block& block = piece.block;
  message.stamp = block.stamp;
  message.offer = port::offer_of(piece.offered, piece.second_hand);
  message.keeps_command = piece.sender.keeps_command;
  if (block.hops.empty() && !retained.of_bridge) return;
  // No summary covers a returned command, so it belongs in no digest.
  if (!piece.returned && !block.hops.empty())
    message.path =
        link::RetainedPath::of_route(block.category, template_).with_bucket(link::retained_bucket(block.topic));
  message.provenance = std::make_shared<const std::string>(event::encode_provenance(block));
}

void MqttTarget::next_slice() {
  slice_.messages.clear();
  slice_.aged_at = loop_.now();
  while (slice_.messages.size() < kSliceMessages && !pieces_.empty()) {
    const event::Block& block = pieces_.front().block;
    if (!block.gap) {
      take_from(pieces_.front());
    } else if (!event::unwrap_summary(block)) {
      take_wills(block);
      pieces_.pop_front();
    } else if (slice_.messages.empty()) {
      retained.answer(block, link::RetainedPath::of_route(block.category, template_));
      pieces_.pop_front();
    } else {
      break;  // a summary describes the state after the messages before it
    }
  }
  if (slice_.messages.empty() && passing_.empty()) return batch_published();
  pass_on_slice();
}

/// Adds a message, or as many lines as have room; the piece goes with its last one.
void MqttTarget::take_from(Piece& piece) {
  event::Block& block = piece.block;
  if (block.kind == event::BlockKind::message) {
    // Other messages have no publish time, and the wall clock of their origin may be wrong.
    const bool timed = block.published.clock != 0 || block.expiry_seconds_plus_one != 0;
    const Age age = timed ? age_of(block, clock, loop_.now(), loop_.wall_now()) : Age{};
    if (remaining_expiry(block, age.time)) {
      if (envelope_) block.payload = envelope::mqtt_payload(block, 0, *envelope_);
      if (block.retain && !block.stamp && block.hops.empty() && retained.state)
        block.stamp = retained.state->next_stamp(piece.topic);
      if (!piece.offered) pass_on(piece, block.id, block.payload);
      if (needs_mark(piece) && published->covers(batch_->stream, piece.first)) {
        if (!block.retain) return pieces_.pop_front();
        piece.offered = static_cast<bool>(block.stamp);  // a value must arrive, unless the broker has it
      }
      slice_.messages.push_back({.topic = std::move(piece.topic),
                                 .payload = block.payload,
                                 .qos = block.qos,
                                 .retain = block.retain,
                                 .expiry_seconds_plus_one = block.expiry_seconds_plus_one,
                                 .properties = block.properties,
                                 .stream = batch_->stream,
                                 .position = piece.first,
                                 .identity = identity_hash(block.id),
                                 .gateway = piece.sender.gateway,
                                 .ungranted_sender = std::move(piece.sender.ungranted_sender)});
      slice_.messages.back().from_link = !block.hops.empty() && !piece.offered;
      slice_.messages.back().age = age.time;
      slice_.messages.back().age_exact = age.exact;
      if (block.retain) describe_retained(piece, slice_.messages.back());
      if (block.stamp && slice_.messages.back().from_link) retained.published_value(age);
    } else if (!piece.offered) {
      batch_->events -= block.events;
      source_.expired(batch_->stream, piece.first, piece.last);
    }
    return pieces_.pop_front();
  }
  const ByteView lines = block.payload.view();
  while (piece.offset < lines.size()) {
    if (slice_.messages.size() == kSliceMessages) return;
    const size_t end = std::min(lines.find('\n', piece.offset), lines.size());
    event::EventId id = block.id;
    if (!block.atomic()) {
      id.first = event::position_at(block, piece.offset);
      id.last = event::position_at(block, end + 1);
    }
    const Slice line = envelope_ ? envelope::mqtt_payload(block, piece.offset, *envelope_)
                                 : event::original_slice(block, piece.offset);
    pass_on(piece, id, line);
    const auto [position, part] = piece.place();
    slice_.messages.push_back(
        {.topic = piece.topic,
         .payload = line,
         .qos = 1,
         .properties = envelope_ ? std::string() : envelope::mqtt_properties(block, piece.offset, here_),
         .stream = batch_->stream,
         .position = position,
         .part = part,
         .identity = identity_hash(id)});
    slice_.messages.back().ungranted_sender = piece.sender.ungranted_sender;
    slice_.messages.back().from_link = !block.hops.empty();
    piece.offset = end + 1;
  }
  pieces_.pop_front();
}

void MqttTarget::pass_on(const Piece& piece, event::EventId id, Slice payload) {
  if (!tap_ || event::is_replayed_here(piece.block) || !tap_->matches(piece.topic)) return;
  event::Block one = piece.block;
  one.newline_added = one.truncated = one.piece = false;
  one.table.reset();
  one.id = id;
  one.events = 1;
  if (one.kind == event::BlockKind::lines) one.qos = 1;
  one.payload = std::move(payload);
  passing_.push_back({std::move(one), piece.topic});
}

/// Offers the slice to the node's own routes first, durably. The events are then complete whenever the cursor is
/// committed, and events that a full spool refuses are not delivered twice here.
void MqttTarget::pass_on_slice() {
  if (passing_.empty()) return publish_slice();
  std::vector<PassedOn> now = std::exchange(passing_, {});
  outstanding_ = now.size();
  for (PassedOn& p : now) {
    if (!passing_.empty()) {  // a full route has refused an earlier message, which this one must not overtake
      passing_.push_back(std::move(p));
      passed_on();
      continue;
    }
    auto again = std::make_shared<PassedOn>(p);
    const bool taken = tap_->pass_on(std::move(p.block), p.topic, source_.route(),
                                     guarded(alive_, [this, again](const Result<>& outcome) {
                                       if (!outcome) passing_.push_back(std::move(*again));
                                       passed_on();
                                     }));
    if (!taken) passed_on();
  }
}

void MqttTarget::passed_on() {
  if (--outstanding_ > 0 || phase_ == Phase::stopped) return;
  if (passing_.empty()) return publish_slice();
  wait_and([this] { pass_on_slice(); });
}

void MqttTarget::wait_and(port::Task then) {
  log_warn("mqtt_target_waits", {{"route", source_.route()}});
  retry_->start(kPublishRetry, std::move(then));
}

/// Publishes the whole slice at once, so that the broker distributes it in one iteration. If the broker refuses a
/// message, it also refuses the rest of the slice. So the messages keep their order when they are tried again.
void MqttTarget::publish_slice() {
  if (slice_.messages.empty()) return batch_published();
  const Instant now = loop_.now();
  const Duration waited = now - std::exchange(slice_.aged_at, now);
  for (port::Message& message : slice_.messages)
    if (message.retain || message.expiry_seconds_plus_one != 0) message.age += waited;
  sink_.publish_all(slice_.messages,
                    guarded(alive_, [this](const std::vector<size_t>& refused) { answered(refused); }));
}

void MqttTarget::answered(const std::vector<size_t>& refused) {
  if (phase_ == Phase::stopped) return;
  if (refused.empty()) return next_slice();
  std::vector<port::Message> again;
  again.reserve(refused.size());
  for (const size_t i : refused) again.push_back(std::move(slice_.messages[i]));
  slice_.messages = std::move(again);
  wait_and([this] { publish_slice(); });
}

/// A link brings a message every 10 ms, and their acknowledgements wait for one shared sync. A cursor behind each
/// message would cost two searches in the store, a write, and a far acknowledgement that wakes the sender. So one
/// cursor follows that sync. The sender has its own copies until then, and loses no time.
void MqttTarget::batch_published() {
  if (sink_.remembers()) {
    const std::optional<Progress> earlier = cursor_.unsettled;
    PH_ASSERT(!earlier || earlier->stream == batch_->stream, "pump() settles a stream before it begins another");
    cursor_.unsettled = {batch_->stream, batch_->last, batch_->events + (earlier ? earlier->events : 0)};
    if (!committer || !source_.syncs_before_release())
      settle_published();
    else if (!earlier)
      committer->after_sharers(guarded(alive_, [this] { settle_published(); }));
  } else {
    source_.advanced(batch_->stream, batch_->last, batch_->events, 0);
    source_.far_advanced(batch_->stream, batch_->last);
  }
  batch_.reset();
  pump_.soon();
}

}  // namespace ph::relay

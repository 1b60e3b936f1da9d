#include "service/link/command_inbox.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/hash.h"
#include "base/log.h"
#include "codec/mqtt/text.h"
#include "service/events/mqtt_target.h"

namespace ph::relay {
namespace {

constexpr Backoff kAfterClose{100ms, 10s};
// The receiver closes such a channel when the cause ends. These retries only look for another path.
constexpr Backoff kWhileUnavailable{250ms, 1min};
constexpr Backoff kWhileRefused{250ms, 10min};
constexpr Duration kChannelStable = 10s;
constexpr Duration kRefusedAlarmAfter = 2s;  // another receiver may have the grant
constexpr Duration kInterruptedAlarmAfter = 30s;
constexpr unsigned kInterruptedAlarmFailures = 8;  // in a row, as when two machines have one name
constexpr size_t kInboxBytesMax = 1UL << 20;       // above, the window stays closed
constexpr uint32_t kCommandsPerAck = 8;

}  // namespace

CommandInbox::CommandInbox(Options options, CommandSwitch& commands, const CommandQueue::Parts& parts)
    : options_(std::move(options)),
      switch_(commands),
      loop_(parts.loop),
      queue_(options_.upstream, parts, [this] { on_finished(); }),
      since_(loop_.now()),
      choice_(static_cast<uint16_t>(mix_bits(fnv1a(commands.options().node_name)))) {
  for (settings::UpstreamSubscription& s : options_.subscriptions)
    for (std::string* text : {&s.filter, &s.topic, &s.strip})
      *text = fill_node(*text, options_.site, commands.options().node_name);
}

void CommandInbox::start() {
  watch_ = switch_.watch([this](const std::string& upstream) {
    if (upstream != options_.upstream || (channel_ && !parked_)) return;
    failures_ = 0;
    if (!state_.refused) since_ = loop_.now();
    open_after({});
  });
  queue_.run(true);
}

void CommandInbox::finish() {
  watch_.reset();
  open_timer_->cancel();
  channel_.reset();
  queue_.run(false);
}

// --- the channel

void CommandInbox::open_after(Duration delay) {
  open_timer_->start(delay, [this] { open(); });
}

void CommandInbox::open() {
  if (std::exchange(parked_, false)) ++choice_;
  channel_.reset();
  // Acknowledgements count the commands of one channel, so those of the previous one come first.
  if (queue_.bytes() > 0) return open_after(kAfterClose.first);
  if (link::ChannelState obstacle = switch_.obstacle({options_.upstream}); !obstacle.trouble.empty())
    return set_state(std::move(obstacle));
  reader_ = {};
  taken_ = {};
  link::ChannelOpen request{.known = queue_.filters(), .choice = choice_, .passes_on = options_.passes_on};
  for (const settings::UpstreamSubscription& s : options_.subscriptions)
    request.filters.push_back({s.filter, static_cast<uint8_t>(s.qos)});
  channel_ = switch_.open({options_.upstream}, std::move(request), std::bind_front(&CommandInbox::on_message, this));
  if (!channel_) closed("the receivers do not read");
}

void CommandInbox::on_message(link::ChannelMessage message) {
  if (const auto* data = std::get_if<link::ChannelData>(&message)) return on_data(data->bytes);
  if (auto* state = std::get_if<link::ChannelState>(&message)) return on_state(std::move(*state));
  closed(std::move(std::get<link::ChannelClose>(message).reason));
}

void CommandInbox::on_state(link::ChannelState state) {
  parked_ = !state.served;
  if (parked_)
    open_after((state.refused ? kWhileRefused : kWhileUnavailable).delay(++failures_, loop_.random()));
  else
    queue_.set_filters(state.filters);
  set_state(std::move(state));
}

void CommandInbox::closed(std::string reason) {
  channel_.reset();
  if (std::exchange(parked_, false) || (state_.served && loop_.now() - since_ >= kChannelStable))
    failures_ = 0;
  else
    ++choice_;
  set_state({.trouble = std::move(reason)});
  open_after(kAfterClose.delay(++failures_, loop_.random()));
}

void CommandInbox::set_state(link::ChannelState state) {
  if (state.served != state_.served || (state.refused && !state_.refused)) since_ = loop_.now();
  if (state.served) log_info("commands_subscribed", {{"upstream", options_.upstream}});
  if (!state.trouble.empty() && state.trouble != state_.trouble)
    log_warn("commands_interrupted", {{"upstream", options_.upstream}, {"reason", state.trouble}});
  state_ = std::move(state);
}

// --- commands

void CommandInbox::on_data(ByteView bytes) {
  auto commands = reader_.read(bytes);
  if (!commands) return closed("the receiver has sent a malformed command");
  taken_.bytes += static_cast<uint32_t>(bytes.size());
  for (link::Command& command : *commands) {
    if (!localize(command)) command.life_ms = 0;
    queue_.add(std::move(command));
  }
  if (taken_.bytes >= link::kChannelWindow / 2) acknowledge();
}

/// Gives the command its topic at this node. Returns false if it must not be published: a peer may send anything.
bool CommandInbox::localize(link::Command& command) const {
  const auto found = std::ranges::find_if(options_.subscriptions,
                                          [&](const auto& s) { return mqtt::matches(s.filter, command.topic); });
  if (found == options_.subscriptions.end()) return false;
  ByteView rest = command.topic;
  if (rest.starts_with(found->strip)) rest.remove_prefix(found->strip.size());
  command.topic = fill_topic(found->topic, rest, options_.upstream, options_.site);
  command.qos = std::min(command.qos, static_cast<uint8_t>(found->qos));
  event::Block block;
  block.properties = command.properties;
  return publish_fault(block, command.topic).empty();
}

void CommandInbox::on_finished() {
  if (++taken_.commands >= kCommandsPerAck || queue_.bytes() == 0) acknowledge();
}

void CommandInbox::acknowledge() {
  if (!channel_) return;
  const link::ChannelTaken count{queue_.bytes() > kInboxBytesMax ? 0 : std::exchange(taken_.bytes, 0),
                                 std::exchange(taken_.commands, 0)};
  if (count.bytes > 0 || count.commands > 0) channel_->send(count);
}

// --- status

std::vector<MetricValue> CommandInbox::metrics() const {
  std::vector<MetricValue> out = values_of(queue_.stats());
  constexpr MetricFamily kSubscribed{"upstream_commands_subscribed", "1 while the node gets commands over this link."};
  const MetricValue subscribed{"commands_subscribed", kSubscribed, {}, uint64_t{state_.served}};
  out.push_back(subscribed);
  return out;
}

void CommandInbox::add_conditions(Conditions& to) const {
  const Duration lasted = loop_.now() - since_;
  const std::string about = "upstream " + options_.upstream;
  if (state_.refused && lasted >= kRefusedAlarmAfter) to.push_back({"commands_refused", about, state_.trouble});
  // A node without a link has an alarm already.
  else if (!state_.served && (lasted >= kInterruptedAlarmAfter || failures_ >= kInterruptedAlarmFailures) &&
           switch_.obstacle({options_.upstream}).trouble.empty())
    to.push_back({"commands_interrupted", about, state_.trouble.empty() ? "no answer" : state_.trouble});
}

}  // namespace ph::relay

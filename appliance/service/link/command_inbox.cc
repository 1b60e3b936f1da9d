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
constexpr Duration kSplitAlarmFor = std::chrono::hours(24);
constexpr size_t kInboxBytesMax = 1UL << 20;  // above, the window stays closed
constexpr uint32_t kCommandsPerAck = 8;

/// The path changes with `strip` and `topic`, so that the values then arrive again under their new topics.
link::RetainedPath subscription_path(const CommandInbox::Options& options) {
  std::string name = options.upstream;
  for (const settings::UpstreamSubscription& s : options.subscriptions)
    if (!s.strip.empty() || s.topic != "{topic}") name += '\n' + s.filter + '\n' + s.strip + '\n' + s.topic;
  return link::RetainedPath::of_subscription(name);
}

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
    if (!switch_.carries(upstream, {options_.upstream}) || (channel_ && !parked_)) return;
    failures_ = 0;
    if (!state_.refused) since_ = loop_.now();
    open_after({});
  });
  outcomes_watch_ = queue_.outcomes().watch([this] { send_outcomes(); });
  if (options_.retained)
    beaten_ = std::make_unique<BeatenCommands>(*options_.retained, subscription_path(options_), loop_, [this] {
      if (channel_ && !parked_) open_again();
    });
  queue_.run(true);
}

void CommandInbox::finish() {
  watch_.reset();
  outcomes_watch_.reset();
  beaten_.reset();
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
  delay_.opened(loop_.now());
  link::ChannelOpen request{.known = queue_.filters(), .choice = choice_, .passes_on = options_.passes_on};
  request.retained = retained_digests();
  if (!request.retained.empty()) request.runs = options_.retained->runs().runs;
  if (beaten_) request.beaten = beaten_->take_report();
  request.last_broker = queue_.broker();
  request.unserved_ms = static_cast<uint64_t>((loop_.now() - served_until_) / 1ms);
  request.reports_outcomes = true;
  queue_.outcomes().rewind();
  ++openings_;
  for (const settings::UpstreamSubscription& s : options_.subscriptions)
    request.filters.push_back({s.filter, static_cast<uint8_t>(s.qos)});
  channel_ = switch_.open({options_.upstream}, std::move(request), std::bind_front(&CommandInbox::on_message, this));
  if (!channel_) closed("the receivers do not read");
}

link::RetainedDigests CommandInbox::retained_digests() const {
  if (!options_.retained || !options_.retained->compares()) return {};
  const auto path = subscription_path(options_);
  const link::RetainedDigests buckets = options_.retained->digests(path, std::nullopt, link::kRetainedBuckets);
  const size_t used = buckets.size() - static_cast<size_t>(std::ranges::count(buckets, 0U));
  return options_.retained->digests(path, std::nullopt, link::digest_parts(used, link::kCommandDigestsMax));
}

/// The broker sends the unacknowledged commands again, with the life that they have left then.
void CommandInbox::open_again() {
  channel_.reset();
  if (state_.served) served_until_ = loop_.now();
  open_after({});
}

void CommandInbox::on_message(link::ChannelMessage message) {
  if (!std::holds_alternative<link::ChannelClose>(message) && !delay_.answered(loop_.now())) return open_again();
  if (const auto* data = std::get_if<link::ChannelData>(&message)) return on_data(data->bytes);
  if (auto* state = std::get_if<link::ChannelState>(&message)) return on_state(std::move(*state));
  if (std::holds_alternative<link::ChannelOutcomesTaken>(message)) {
    queue_.outcomes().acknowledge();
    return send_outcomes();
  }
  closed(std::move(std::get<link::ChannelClose>(message).reason));
}

void CommandInbox::on_state(link::ChannelState state) {
  parked_ = !state.served;
  if (parked_)
    open_after((state.refused ? kWhileRefused : kWhileUnavailable).delay(++failures_, loop_.random()));
  else
    queue_.set_filters(state.filters);
  if (!parked_) note_broker(state);
  set_state(std::move(state));
  send_outcomes();
}

/// A replaced datacenter is another broker, too. But it has the old name, and no session of this gateway.
void CommandInbox::note_broker(const link::ChannelState& state) {
  if (state.other_broker && (state.resumed || state.broker_name != queue_.broker_name())) {
    split_ = "commands came from '" + queue_.broker_name() + "', and now come from '" + state.broker_name +
             "', which is not in its cluster";
    split_at_ = loop_.now();
    log_warn("commands_split", {{"upstream", options_.upstream}, {"reason", split_}});
  }
  if (!state.broker.empty() && !state.resumed)
    options_.return_commands(std::nullopt);
  else if (!state.runs.empty() && state.runs.size() <= link::RetainedRuns::kRunsMax)
    options_.return_commands(link::RetainedRuns{state.runs});
  queue_.set_broker(state);
}

void CommandInbox::send_outcomes() {
  if (!channel_ || !channel_->takes_outcomes()) return;
  link::ChannelOutcomes batch = queue_.outcomes().next_batch();
  if (batch.outcomes.empty()) return;
  // If the power failed now, the next start would publish the command again, and a device might run it after all.
  const auto could_still_run = [](const link::CommandOutcome& outcome) {
    return outcome.fate == link::CommandFate::no_subscriber || outcome.fate == link::CommandFate::dropped;
  };
  if (std::ranges::none_of(batch.outcomes, could_still_run)) return channel_->send(std::move(batch));
  queue_.when_deleted([this, opening = openings_, batch = std::move(batch)]() mutable {
    if (channel_ && opening == openings_) channel_->send(std::move(batch));
  });
}

void CommandInbox::closed(std::string reason) {
  channel_.reset();
  if (beaten_) beaten_->forget_reports();
  if (state_.served) served_until_ = loop_.now();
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
    if (!delay_.subtract(command, loop_.now())) return open_again();
    if (command.wants_outcomes && command.topic.size() <= link::kOutcomeFieldMax) command.outcome_topic = command.topic;
    for (link::RetainedCommand& value : command.retained)
      value.bucket = subscription_path(options_).with_bucket(value.bucket);
    const bool valid = localize(command);
    queue_.add(std::move(command), valid);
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
  constexpr MetricFamily kLost{"upstream_command_outcomes_lost_total",
                               "Outcomes of commands that were not reported, because too many waited for the link."};
  const MetricValue lost{"command_outcomes_lost", kLost, {}, queue_.outcomes().lost()};
  out.push_back(lost);
  return out;
}

void CommandInbox::add_conditions(Conditions& to) const {
  const Duration lasted = loop_.now() - since_;
  const std::string about = "upstream " + options_.upstream;
  if (!split_.empty() && loop_.now() - split_at_ < kSplitAlarmFor) to.push_back({"commands_split", about, split_});
  if (state_.refused && lasted >= kRefusedAlarmAfter) to.push_back({"commands_refused", about, state_.trouble});
  // A node without a link has an alarm already.
  else if (!state_.served && (lasted >= kInterruptedAlarmAfter || failures_ >= kInterruptedAlarmFailures) &&
           switch_.obstacle({options_.upstream}).trouble.empty())
    to.push_back({"commands_interrupted", about, state_.trouble.empty() ? "no answer" : state_.trouble});
}

}  // namespace ph::relay

#include "service/link/command_outlet.h"

#include <algorithm>
#include <utility>

#include "base/limits.h"
#include "base/log.h"
#include "base/mask.h"
#include "base/name.h"
#include "core/link/command_grant.h"
#include "core/link/retained_digest.h"

namespace ph::relay {
namespace {

constexpr size_t kChannelPiece = 8UL * 1024;
constexpr size_t kOutletUnsentMax = 64UL << 20;  // of a relay's connection; a channel that would add to it is closed

bool is_valid_open(const link::ChannelOpen& open) {
  if (open.runs.size() > link::RetainedRuns::kRunsMax || open.beaten.size() > link::kBeatenValuesPerFrame) return false;
  if (!open.retained.empty() &&
      (!link::is_digest_size(open.retained.size()) || open.retained.size() > link::kCommandDigestsMax))
    return false;
  return !open.filters.empty() && std::max(open.filters.size(), open.known.size()) <= link::kCommandFiltersMax &&
         std::max({open.name.size(), open.key.size(), open.node.size()}) <= link::Ask::kOriginMax &&
         open.last_broker.size() <= link::kBrokerHashesMax && std::ranges::all_of(open.filters, [](const auto& f) {
           return f.qos <= 2 && link::is_command_filter(f.filter);
         });
}

bool carries_commands(const Peers* peers, const port::Peer& relay) {
  const PeerRule* const rule = peers ? peers->rule_of(relay.certificate_name) : nullptr;
  return rule && !rule->relay_commands.empty() && relay.certificate_role != port::CertificateRole::edge;
}

}  // namespace

CommandOutlet::~CommandOutlet() {
  while (!channels_.empty()) erase(channels_.begin()->first);
}

// --- from the sender

bool CommandOutlet::take(const link::Channel& frame) {
  auto message = peer::unpack<link::ChannelMessage>(frame.body);
  if (!message || frame.id == 0) return false;
  Channel* const channel = find(frame.id);
  if (auto* request = std::get_if<link::ChannelOpen>(&*message)) return !channel && open(frame.id, std::move(*request));
  if (const auto* count = std::get_if<link::ChannelTaken>(&*message))
    return !channel || taken(frame.id, *channel, *count);
  if (auto* batch = std::get_if<link::ChannelOutcomes>(&*message)) {
    if (channel) take_outcomes(frame.id, *channel, std::move(*batch));
    return true;
  }
  erase(frame.id);
  return std::holds_alternative<link::ChannelClose>(*message);
}

bool CommandOutlet::open(uint64_t id, link::ChannelOpen request) {
  if (!is_valid_open(request)) return false;
  const port::Peer& peer = connection_.peer();
  const bool own = request.hops == 0;
  if (own) {
    request.name = peer.certificate_name;
    request.key = peer.certificate_key;
    request.node = sender_.bytes();
    erase(std::exchange(own_, id));
  }
  if (own ? ++own_opens_ > kOwnOpensMax : channels_.size() >= CommandSwitch::kGatewaysMax) {
    ++switch_.stats().refused;
    close(id, here() + " has too many requests for commands");
    return true;
  }
  Decision decision = decide(request);
  if (decision.state.refused) {
    ++switch_.stats().refused;
    log_warn("commands_refused", {{"gateway", request.name}, {"reason", decision.state.trouble}});
  }
  Channel& channel = channels_[id] = {std::move(request), std::move(decision)};
  start(id, channel);
  // A sender without the right to relay gets little memory. Its further gateways find a new grant by their retries.
  if (!own && channels_.size() > kOwnOpensMax && !carries_commands(peers_, peer)) erase(id);
  return true;
}

void CommandOutlet::start(uint64_t id, Channel& channel) {
  const Decision& decision = channel.decision;
  link::ChannelOpen request = channel.open;
  if (!decision.filters.empty()) {
    if (const auto node = NodeId::from_bytes(request.node)) switch_.note_gateway(*node, request.name);
    request.filters = decision.filters;
    channel.writer.opened(switch_.loop().now());
    const std::vector<uint64_t>& last = channel.open.last_broker;
    const std::vector<uint64_t> own = switch_.broker_hashes();
    channel.other_broker = !last.empty() && std::ranges::find_first_of(last, own) == last.end();
    // The former manager cannot have had the commands since the takeover. Earlier ones were published while this node
    // stood by or was lost, and the operator has been told to repeat those.
    if (const std::optional<Instant>& since = switch_.takeover().manages_since)
      request.unserved_ms = static_cast<uint64_t>((switch_.loop().now() - *since) / 1ms);
    channel.session = switch_.options().broker->open(
        {std::move(request), decision.expiry, connection_.peer().address, channel.other_broker},
        std::bind_front(&CommandOutlet::from_broker, this, id));
  } else if (decision.state.trouble.empty()) {
    ++request.hops;
    channel.onward = switch_.open(switch_.options().relay_to, std::move(request),
                                  std::bind_front(&CommandOutlet::from_uplink, this, id));
    if (!channel.onward) close(id, "the receivers of " + here() + " do not read");
  } else {
    send_state(id, channel, decision.state);
  }
}

bool CommandOutlet::taken(uint64_t id, Channel& channel, link::ChannelTaken count) {
  if (count.bytes > channel.in_window || (count.bytes == 0 && count.commands == 0)) return false;
  channel.in_window -= count.bytes;
  if (channel.onward) {
    if (count.commands > channel.commands_max) return false;
    channel.commands_max -= count.commands;
    switch_.stats().relayed += count.commands;
    channel.onward->send(count);
  } else if (channel.session && channel.writer.acknowledge(count.commands)) {
    switch_.stats().delivered += count.commands;
    if (count.commands > 0) channel.session->acknowledge(count.commands);
    pump(id, channel);
  } else {
    // A relay cannot check this count, so its link and its other gateways continue.
    close(id, "the gateway has acknowledged more commands than it got");
  }
  return true;
}

void CommandOutlet::take_outcomes(uint64_t id, Channel& channel, link::ChannelOutcomes batch) {
  const bool expected = channel.served && (channel.onward ? channel.onward->takes_outcomes() : !channel.has_outcomes);
  if (!expected || !link::is_valid_batch(batch)) return close(id, "the gateway has sent too many outcomes");
  channel.has_outcomes = true;
  if (channel.onward) return channel.onward->send(std::move(batch));
  channel.session->report(std::move(batch));
}

void CommandOutlet::outcomes_taken(uint64_t id, Channel& channel, link::ChannelOutcomesTaken count) {
  channel.has_outcomes = false;
  connection_.answer(channel_frame(id, count));
}

// --- rights

std::string CommandOutlet::refusal(const link::ChannelOpen& request) const {
  if (!peers_) return "commands need certificates, and the link to " + here() + " has no TLS";
  if (!is_name(request.name)) return "the name of a gateway has " + std::string(kNameRule);
  const port::Peer& peer = connection_.peer();
  const auto names_it = [&request](const std::string& mask) { return mask_matches(mask, request.name); };
  if (request.hops > 0 && !(carries_commands(peers_, peer) &&
                            std::ranges::any_of(peers_->rule_of(peer.certificate_name)->relay_commands, names_it)))
    return here() + " does not let relay '" + peer.certificate_name + "' carry the commands for '" + request.name +
           "': the relay's [[receiver.peer]] there needs `relay_commands`";
  if (desk_ && ((!request.key.empty() && desk_->revoked(request.key)) || desk_->name_revoked(request.name)))
    return "the key of gateway '" + request.name + "' is revoked";
  return {};
}

CommandOutlet::Decision CommandOutlet::decide(const link::ChannelOpen& request) const {
  const auto refuse = [](std::string reason) { return Decision{{.refused = true, .trouble = std::move(reason)}}; };
  if (std::string reason = refusal(request); !reason.empty()) return refuse(std::move(reason));
  const CommandSwitch::Options& node = switch_.options();
  const PeerRule* const rule = peers_->rule_of(request.name);
  if (!rule || rule->commands.empty() || !node.broker) {
    if (!node.relay_to.empty() && request.hops < limits::kHopsMax) return {switch_.obstacle(node.relay_to)};
    return refuse(here() + " grants no commands to '" + request.name +
                  "': the first [[receiver.peer]] that matches this name there needs `commands`");
  }
  link::Granted granted = link::grant_commands(request.filters, rule->commands, request.name);
  Decision out;
  if (!granted.denied.empty())
    out = refuse(here() + " does not grant \"" + granted.denied.front() + "\" to '" + request.name +
                 "': see `commands` in [[receiver.peer]] there");
  out.filters = std::move(granted.filters);
  out.expiry = rule->command_expiry;
  return out;
}

/// Closes the channels whose rights have changed. Their gateways open them again.
void CommandOutlet::review() {
  const uint64_t revision = switch_.revision() + (peers_ ? peers_->revision() : 0);
  if (std::exchange(revision_, revision) == revision) return;
  std::vector<uint64_t> changed;
  for (const auto& [id, channel] : channels_)
    if (decide(channel.open) != channel.decision) changed.push_back(id);
  for (const uint64_t id : changed) close(id, "the grants or links of " + here() + " have changed");
}

/// Reviews first, so that no byte leaves under a grant that has ended.
CommandOutlet::Channel* CommandOutlet::find(uint64_t id) {
  review();
  const auto found = channels_.find(id);
  return found == channels_.end() ? nullptr : &found->second;
}

void CommandOutlet::tick() {
  own_opens_ = 0;
  review();
}

// --- to the sender

void CommandOutlet::from_broker(uint64_t id, port::CommandEvent event) {
  Channel* const channel = find(id);
  if (!channel) return;
  if (auto* command = std::get_if<link::Command>(&event)) {
    channel->writer.add(std::move(*command), switch_.loop().now());
    pump(id, *channel);
  } else if (auto* state = std::get_if<link::ChannelState>(&event)) {
    state->trouble = state->refused ? here() + ": " + state->trouble : channel->decision.state.trouble;
    state->refused = !state->trouble.empty();
    state->broker = switch_.broker_hashes();
    state->broker.resize(std::min(state->broker.size(), link::kBrokerHashesMax));
    state->broker_name = switch_.options().node_name;
    state->other_broker = channel->other_broker && !switch_.takeover().manages_since;
    state->takes_outcomes = channel->open.reports_outcomes;
    send_state(id, *channel, *state);
  } else if (const auto* count = std::get_if<link::ChannelOutcomesTaken>(&event)) {
    outcomes_taken(id, *channel, *count);
  } else {
    close(id, here() + ": " + std::get<link::ChannelClose>(event).reason);
  }
}

void CommandOutlet::from_uplink(uint64_t id, link::ChannelMessage message) {
  // Without a review, which would close other channels on an uplink that is being destroyed.
  if (auto* end = std::get_if<link::ChannelClose>(&message)) return close(id, std::move(end->reason));
  Channel* const channel = find(id);
  if (!channel) return;
  if (const auto* state = std::get_if<link::ChannelState>(&message)) return send_state(id, *channel, *state);
  if (const auto* count = std::get_if<link::ChannelOutcomesTaken>(&message))
    return outcomes_taken(id, *channel, *count);
  if (connection_.unsent_bytes() > std::min(kOutletUnsentMax, kUnsentMax * channels_.size() + port::kAnswersMax))
    return close(id, "a sender of " + here() + " does not read");
  const size_t bytes = std::get<link::ChannelData>(message).bytes.size();
  channel->in_window += bytes;
  channel->commands_max += bytes;
  connection_.send_copy(channel_frame(id, message));
}

void CommandOutlet::send_state(uint64_t id, Channel& channel, const link::ChannelState& state) {
  if (state.served && !std::exchange(channel.served, true)) ++switch_.stats().channels;
  connection_.answer(channel_frame(id, state));
}

void CommandOutlet::pump(uint64_t id, Channel& channel) {
  while (connection_.unsent_bytes() <= kUnsentMax) {
    const size_t room = std::min(kChannelPiece, link::kChannelWindow - channel.in_window);
    std::string bytes = channel.writer.next(room, switch_.loop().now());
    if (bytes.empty()) return;
    channel.in_window += bytes.size();
    connection_.send_copy(channel_frame(id, link::ChannelData{std::move(bytes)}));
  }
  blocked_.insert(id);
  connection_.notify_below(kUnsentMax / 2);
}

/// The channels take turns.
void CommandOutlet::drained() {
  review();
  while (!blocked_.empty() && connection_.unsent_bytes() <= kUnsentMax) {
    const auto next = blocked_.upper_bound(last_unblocked_);
    last_unblocked_ = blocked_.extract(next == blocked_.end() ? blocked_.begin() : next).value();
    pump(last_unblocked_, channels_.at(last_unblocked_));
  }
  if (!blocked_.empty()) connection_.notify_below(kUnsentMax / 2);
}

void CommandOutlet::close(uint64_t id, std::string reason) {
  connection_.answer(channel_frame(id, link::ChannelClose{std::move(reason)}));
  erase(id);
}

void CommandOutlet::erase(uint64_t id) {
  blocked_.erase(id);
  if (const auto gone = channels_.extract(id); gone && gone.mapped().served) --switch_.stats().channels;
}

}  // namespace ph::relay

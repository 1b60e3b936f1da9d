#include "service/link/command_switch.h"

#include <algorithm>

#include "base/hash.h"
#include "base/limits.h"
#include "base/printable.h"
#include "base/utf8.h"

namespace ph::relay {
namespace {

constexpr size_t kChannelTextMax = 1024;
constexpr size_t kUplinkUnsentMax = 4 * limits::kFrameMax;

}  // namespace

std::string channel_frame(uint64_t id, const link::ChannelMessage& message) {
  return link::encode(link::Channel{id, peer::pack(message)}).head;
}

CommandUplink::Channel::Channel(CommandUplink& uplink, const link::ChannelOpen& open, Handler handler)
    : uplink_(&uplink), id_(++uplink.last_id_), handler_(std::move(handler)) {
  uplink.channels_.emplace(id_, this);
  uplink.connection_.send_copy(channel_frame(id_, open));
}

CommandUplink::Channel::~Channel() {
  if (!uplink_) return;
  uplink_->channels_.erase(id_);
  uplink_->connection_.send_copy(channel_frame(id_, link::ChannelClose{}));
}

void CommandUplink::Channel::send(link::ChannelTaken taken) {
  PH_ASSERT(uplink_ && taken.bytes <= in_window_, "only received bytes of an open channel are acknowledged");
  in_window_ -= taken.bytes;
  uplink_->connection_.send_copy(channel_frame(id_, taken));
}

void CommandUplink::Channel::end(std::string reason) {
  std::exchange(uplink_, nullptr)->channels_.erase(id_);
  Handler{handler_}(link::ChannelClose{std::move(reason)});
}

CommandUplink::CommandUplink(CommandSwitch& owner, std::string upstream, const link::Hello& peer,
                             port::Connection& connection)
    : owner_(owner), upstream_(std::move(upstream)), peer_(fleet::clean_name(peer.name)), connection_(connection) {
  if (!connection.peer().encrypted)
    fault_ = "commands need certificates, and the link to '" + peer_ + "' has no TLS";
  else if (!(peer.features & link::features::commands))
    fault_ = "the version of '" + peer_ + "' carries no commands: update that node";
  owner_.uplinks_.push_back(this);
  ++owner_.revision_;
  owner_.watchers_.run(upstream_);
}

CommandUplink::~CommandUplink() {
  std::erase(owner_.uplinks_, this);
  ++owner_.revision_;
  while (!channels_.empty()) channels_.begin()->second->end("the link to '" + peer_ + "' has ended");
}

bool CommandUplink::take(const link::Channel& frame) {
  auto message = peer::unpack<link::ChannelMessage>(frame.body);
  if (!message) return false;
  const auto found = channels_.find(frame.id);
  if (found == channels_.end()) return true;
  Channel& channel = *found->second;
  if (const auto* close = std::get_if<link::ChannelClose>(&*message)) {
    channel.end(printable(beginning(close->reason, kChannelTextMax)));
    return true;
  }
  if (const auto* data = std::get_if<link::ChannelData>(&*message)) {
    channel.in_window_ += data->bytes.size();
    if (data->bytes.empty() || channel.in_window_ > link::kChannelWindow) return false;
  } else if (auto* state = std::get_if<link::ChannelState>(&*message)) {
    if (state->filters.size() > link::kCommandFiltersMax || std::exchange(channel.has_state_, true)) return false;
    state->trouble = printable(beginning(state->trouble, kChannelTextMax));
  } else {
    return false;
  }
  Handler{channel.handler_}(std::move(*message));
  return true;
}

link::ChannelState CommandSwitch::obstacle(const std::set<std::string>& upstreams) const {
  link::ChannelState out{.trouble = "'" + options_.node_name + "' has no link to a receiver"};
  for (const CommandUplink* uplink : uplinks_) {
    if (!upstreams.contains(uplink->upstream_)) continue;
    if (uplink->fault_.empty()) return {};
    out = {.refused = true, .trouble = uplink->fault_};
  }
  return out;
}

std::unique_ptr<CommandUplink::Channel> CommandSwitch::open(const std::set<std::string>& upstreams,
                                                            link::ChannelOpen open, CommandUplink::Handler handler) {
  std::map<ByteView, CommandUplink*> usable;  // one connection to each receiver
  for (CommandUplink* uplink : uplinks_)
    if (upstreams.contains(uplink->upstream_) && uplink->fault_.empty() &&
        uplink->connection_.unsent_bytes() < kUplinkUnsentMax)
      usable.emplace(uplink->peer_, uplink);
  if (usable.empty()) return nullptr;
  // Each hop uses one digit of the number, so consecutive attempts try all paths.
  const auto count = static_cast<uint32_t>(usable.size());
  CommandUplink& chosen = *std::next(usable.begin(), open.choice % count)->second;
  open.choice /= count;
  return std::make_unique<CommandUplink::Channel>(chosen, open, std::move(handler));
}

void CommandSwitch::note_gateway(const NodeId& node, ByteView name) {
  if (names_.size() >= kGatewaysMax) names_.clear();  // the registry fills it again
  names_[node] = fnv1a(name);
}

uint64_t CommandSwitch::gateway_of(const NodeId& origin) {
  if (const auto found = names_.find(origin); found != names_.end()) return found->second;
  // The channel of the origin may be closed, or at another node of the cluster.
  const fleet::Registry* const listed = options_.gateways;
  if (!listed || listed->changes() == listed_changes_ || loop_.now() < next_listing_) return 0;
  listed_changes_ = listed->changes();
  next_listing_ = loop_.now() + static_cast<int>(listed->rows().size()) * 100us;  // about 0.1 % of the loop's time
  for (const auto& [name, row] : listed->rows())
    if (!names_.contains(row.report.origin)) note_gateway(row.report.origin, name);
  const auto found = names_.find(origin);
  return found == names_.end() ? 0 : found->second;
}

}  // namespace ph::relay

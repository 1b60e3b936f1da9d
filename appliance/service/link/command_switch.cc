#include "service/link/command_switch.h"

#include <algorithm>

#include "base/hash.h"
#include "base/limits.h"
#include "base/printable.h"
#include "base/utf8.h"
#include "codec/event/origin_name.h"
#include "codec/event/passed_nodes.h"
#include "service/link/peers.h"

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

void CommandUplink::Channel::send(link::ChannelOutcomes batch) {
  PH_ASSERT(uplink_ && takes_outcomes(), "the receiver has permitted outcomes, and takes one batch");
  has_outcomes_ = true;
  uplink_->connection_.send_copy(channel_frame(id_, std::move(batch)));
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
    fault_ = "the node '" + peer_ + "' carries no commands";
  owner_.uplinks_.push_back(this);
  ++owner_.revision_;
  owner_.watchers_.run(upstream_);
}

CommandUplink::~CommandUplink() {
  std::erase(owner_.uplinks_, this);
  ++owner_.revision_;
  end_channels("the link to '" + peer_ + "' has ended");
}

void CommandUplink::end_channels(const std::string& reason) {
  while (!channels_.empty()) channels_.begin()->second->end(reason);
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
    state->broker_name = printable(beginning(state->broker_name, kChannelTextMax));
    if (state->broker.size() > link::kBrokerHashesMax) return false;
    channel.takes_outcomes_ = state->takes_outcomes;
  } else if (!std::holds_alternative<link::ChannelOutcomesTaken>(*message) ||
             !std::exchange(channel.has_outcomes_, false)) {
    return false;
  }
  Handler{channel.handler_}(std::move(*message));
  return true;
}

void CommandSwitch::follow(Takeover takeover) {
  const Takeover before = std::exchange(takeover_, std::move(takeover));
  if (before.former == takeover_.former && before.successor == takeover_.successor) return;
  ++revision_;
  for (CommandUplink* uplink : uplinks_) {
    const bool replaced = uplink->upstream_ == before.successor && before.successor != takeover_.successor;
    if (replaced || takeover_.former.contains(uplink->upstream_))
      uplink->end_channels("another datacenter has taken over");
  }
  if (!takeover_.successor.empty()) watchers_.run(takeover_.successor);
}

bool CommandSwitch::carries(const std::string& upstream, const std::set<std::string>& wanted) const {
  if (takeover_.former.contains(upstream)) return false;
  const auto is_former = [this](const std::string& one) { return takeover_.former.contains(one); };
  return wanted.contains(upstream) || (upstream == takeover_.successor && std::ranges::any_of(wanted, is_former));
}

link::ChannelState CommandSwitch::obstacle(const std::set<std::string>& upstreams) const {
  link::ChannelState out{.trouble = "'" + options_.node_name + "' has no link to a receiver"};
  for (const CommandUplink* uplink : uplinks_) {
    if (!carries(uplink->upstream_, upstreams)) continue;
    if (uplink->fault_.empty()) return {};
    out = {.refused = true, .trouble = uplink->fault_};
  }
  return out;
}

std::unique_ptr<CommandUplink::Channel> CommandSwitch::open(const std::set<std::string>& upstreams,
                                                            link::ChannelOpen open, CommandUplink::Handler handler) {
  std::map<ByteView, CommandUplink*> usable;  // one connection to each receiver
  for (CommandUplink* uplink : uplinks_)
    if (carries(uplink->upstream_, upstreams) && uplink->fault_.empty() &&
        uplink->connection_.unsent_bytes() < kUplinkUnsentMax)
      usable.emplace(uplink->peer_, uplink);
  if (usable.empty()) return nullptr;
  // Each hop uses one digit of the number, so consecutive attempts try all paths.
  const auto count = static_cast<uint32_t>(usable.size());
  CommandUplink& chosen = *std::next(usable.begin(), open.choice % count)->second;
  open.choice /= count;
  return std::make_unique<CommandUplink::Channel>(chosen, open, std::move(handler));
}

/// A node knows the id of a member only after they were connected, and a replaced member has a new one. So the names
/// count, too. Those of single nodes do not, because two datacenters may use one certificate.
std::vector<uint64_t> CommandSwitch::broker_hashes() const {
  std::vector<uint64_t> out;
  if (!options_.own_origins.empty()) out.push_back(fnv1a(options_.own_origins.front().bytes()));
  if (!options_.cluster) return out;
  out.push_back(fnv1a(options_.node_name));
  for (const port::Peers::Node& member : options_.cluster->nodes()) {
    out.push_back(fnv1a(member.name));
    if (!member.id.is_zero()) out.push_back(fnv1a(member.id.bytes()));
  }
  return out;
}

void CommandSwitch::note_gateway(const NodeId& node, ByteView name) {
  if (names_.size() >= kGatewaysMax) names_.clear();  // the registry fills it again
  names_[node] = name.substr(0, link::Ask::kOriginMax);
}

/// Returns an empty text if the name is unknown. A node reports its own name, so this one must never select a grant.
std::string_view CommandSwitch::reported_name(const NodeId& origin) {
  if (const auto found = names_.find(origin); found != names_.end()) return found->second;
  // The channel of the origin may be closed, or at another node of the cluster.
  const fleet::Registry* const listed = options_.gateways;
  if (!listed || listed->changes() == listed_changes_ || loop_.now() < next_listing_) return {};
  listed_changes_ = listed->changes();
  next_listing_ = loop_.now() + static_cast<int>(listed->rows().size()) * 100us;  // about 0.1 % of the loop's time
  for (const auto& [name, row] : listed->rows())
    if (!names_.contains(row.report.origin)) note_gateway(row.report.origin, name);
  const auto found = names_.find(origin);
  return found == names_.end() ? std::string_view() : found->second;
}

/// Returns true if the event has crossed no link. An empty hop list alone does not show that: an event that was stored
/// at data level 0.2.0 has no hop for a link within one site. Events of other members come from copies of spools.
bool CommandSwitch::entered_here(const event::Block& block) const {
  const NodeId& origin = block.id.origin;
  if (!block.hops.empty() || origin.is_zero()) return false;
  return std::ranges::count(options_.own_origins, origin) > 0 ||
         (options_.cluster && std::ranges::count(options_.cluster->nodes(), origin, &port::Peers::Node::id) > 0);
}

void CommandSwitch::sender_of(const event::Block& block, std::string_view topic, MqttTarget::Sender& out) {
  if (entered_here(block)) return;
  const std::shared_ptr<const Peers> peers = peers_.lock();
  const std::string_view certified = peers ? peers->name_of(block.id.origin) : std::string_view();
  const std::string_view name = certified.empty() ? reported_name(block.id.origin) : certified;
  out.gateway = name.empty() ? 0 : fnv1a(name);
  if (name.empty() && unnamed_.first != block.id.origin) unnamed_ = {block.id.origin, block.id.origin.hex()};
  // If a relay is not trusted for a shop, the shop's events have the relay's id here. They must not get its grant.
  const bool granted = !certified.empty() && event::entered_at_origin(block) &&
                       event::fits_origin_mark(block, certified) && peers->may_command(certified, topic);
  if (!granted) out.ungranted_sender = name.empty() ? unnamed_.second : name.substr(0, link::Ask::kOriginMax);
  out.keeps_command = !granted && block.retain && peers && peers->commands_others(block.node_name, topic);
}

}  // namespace ph::relay

#include "service/link/link_input.h"

#include <algorithm>
#include <utility>

#include "base/counted.h"
#include "base/json_text.h"
#include "base/limits.h"
#include "base/printable.h"
#include "service/link/command_switch.h"

namespace ph::relay {
namespace {

std::vector<PeerRule> peer_rules(const settings::Receiver& from) {
  std::vector<PeerRule> out;
  out.reserve(from.peers.size());
  for (const settings::Peer& p : from.peers)
    out.push_back({p.name, p.node_id, p.categories, p.relays, p.commands, p.command_expiry, p.relay_commands,
                   p.send_commands, p.topics});
  return out;
}

/// Appends the table for a certificate to the text of an alarm, unless its name would be a mask or is not printable.
void append_table(std::string& text, const std::string& name, std::string_view introduction) {
  if (name.contains('*') || printable(name) != name) return;
  text.append(introduction).append(" with the following table at the end of its configuration");
  text += "\n[[receiver.peer]]\nname = ";
  append_json_string(text, name);  // also a string of TOML
}

void add_missing_role(Conditions& to, const std::string& name) {
  std::string text =
      "links are refused, and the events wait at their sender, because the certificate has no role. If it belongs to a "
      "node, issue a new one with `posthouse pki issue --role node`";
  append_table(text, name, ", or reload this node");
  to.push_back({"peer_without_role", "certificate " + name, std::move(text)});
}

void add_missing_table(Conditions& to, const std::string& name) {
  std::string text = "its events wait, because other senders are restricted and no [[receiver.peer]] matches this name";
  append_table(text, name, ". To admit all its events, reload this node");
  to.push_back({"peer_without_table", "certificate " + printable(name), std::move(text)});
}

}  // namespace

Result<std::unique_ptr<LinkInput>> LinkInput::open(const InputContext& context, const Parts& parts) {
  std::unique_ptr<LinkInput> out(new LinkInput(parts.seen, *context.settings.receiver->peer_categories_max));
  PH_TRY(out->open_intake(context, parts));
  PH_TRY(out->open_staging(context, parts));
  PH_TRY(out->open_server(context, parts));
  return out;
}

Result<> LinkInput::open_intake(const InputContext& context, const Parts& parts) {
  const settings::Receiver& from = *context.settings.receiver;
  if (from.tls.value_or(false)) {
    peers_ = std::make_shared<Peers>(peer_rules(from), context.loop, context.store, context.committer, parts.desk,
                                     parts.statements);
    PH_TRY(peers_->load());
  }
  if (context.files) {
    shares_ = std::make_unique<CategoryShares>(peer_categories_max_, *context.files, context.loop, context.store);
    PH_TRY(shares_->load());
  }
  IntakeOptions options{.self = context.self,
                        .site = context.settings.node.site,
                        .routes = context.routes,
                        .route_of = context.route_of,
                        .room = context.room,
                        .stream_ttl = from.stream_ttl,
                        .seen = &parts.seen,
                        .shares = shares_.get(),
                        .peers = peers_.get(),
                        .name = context.settings.node.name,
                        .tallies = parts.tallies,
                        .former_routes = parts.former_routes,
                        .filters = &context.filters,
                        .letters_wait = parts.letters_wait};
  intake_ = std::make_unique<Intake>(std::move(options), context.loop, context.store, context.committer, context.files);
  return intake_->load();
}

Result<> LinkInput::open_staging(const InputContext& context, const Parts& parts) {
  const settings::Receiver& from = *context.settings.receiver;
  const uint64_t bytes_max = from.staging_max.value;
  spool::SegmentLogOptions options{.name = kStagingLog,
                                   .directory = context.settings.node.data_dir + kStagingDirectory};
  options.segment_bytes =
      std::min(std::clamp<uint64_t>(bytes_max / 64, 64UL * 1024, limits::kSegmentBytes), parts.segment_bytes);
  PH_ASSIGN(auto log, spool::SegmentLog::open(std::move(options), parts.files, context.store, context.loop.random()));
  staging_ = std::make_unique<Staging>(std::move(log), bytes_max, *intake_, context.loop, context.store,
                                       context.committer, from.stream_ttl);
  return staging_->load();
}

Result<> LinkInput::open_server(const InputContext& context, const Parts& parts) {
  const settings::Receiver& from = *context.settings.receiver;
  PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(from.link));
  LinkServerOptions options{.bind = at,
                            .tls = from.tls.value_or(false) ? parts.tls : nullptr,
                            .self = context.self,
                            .name = context.settings.node.name,
                            .site = context.settings.node.site,
                            .incarnation = parts.incarnation,
                            .connections_max = from.connections_max,
                            .memory = from.memory_max.value,
                            .local_interest = parts.interest,
                            .peers = peers_.get(),
                            .tallies = parts.tallies,
                            .reports = &parts.reports,
                            .gateways = &parts.gateways,
                            .desk = parts.desk,
                            .commands = parts.commands,
                            .clock = parts.clock,
                            .relays = std::ranges::count(context.settings.upstreams, settings::Protocol::link,
                                                         &settings::Upstream::protocol) > 0};
  commands_ = parts.commands;
  if (commands_) commands_->use_peers(peers_);
  server_ = std::make_unique<LinkServer>(std::move(options), context.loop, context.network, *intake_, staging_.get());
  return {};
}

void LinkInput::set_peers(const settings::Receiver& from) {
  if (peers_) peers_->configure(peer_rules(from));
}

std::vector<MetricValue> LinkInput::metrics() const {
  std::vector<MetricValue> out = values_of(intake_->counters());
  const StatementStats statements = peers_ && peers_->statements() ? peers_->statements()->stats() : StatementStats();
  for (const auto& more : {values_of(server_->stats()), values_of(staging_->stats()), values_of(statements)})
    out.insert(out.end(), more.begin(), more.end());
  if (commands_) std::ranges::copy(values_of(commands_->stats()), std::back_inserter(out));
  const auto add = [&out](std::string_view key, const MetricFamily& family, uint64_t value) {
    out.push_back({key, family, {}, value});
  };
  add("adopted",
      {"receiver_adopted_total", "Events stored as events of their relay, for lack of a statement of their origin."},
      intake_->adopted());
  add("letters_without_copy",
      {"receiver_letters_without_copy_total",
       "Dead letters whose sender keeps no copy, because too many streams have some."},
      intake_->debts.letters.untold());
  add("streams", {"receiver_streams", "Streams of all senders."}, intake_->streams());
  add("held_streams", {"receiver_paused_streams", "Streams whose events are not accepted now."},
      intake_->sessions().held_streams());
  add("unconfirmed_streams",
      {"receiver_unconfirmed_streams",
       "Streams whose last second copies stay at their sender, because no sample confirms them yet."},
      intake_->debts.unconfirmed.streams());
  add("seen_pages", {"seen_events_pages", "Pages of the identities of events."}, seen_.pages());
  add("seen_forgotten_early",
      {"seen_events_forgotten_early_total", "Pages deleted before the seven days because there were too many."},
      seen_.ended_early());
  return out;
}

void LinkInput::add_conditions(Conditions& to) const {
  for (const DuplicateNodeId& t : server_->duplicates())
    to.push_back(
        {"node_id_twice", "node " + t.node.hex(),
         t.one + " and " + t.other + " have the same node id and take each other's place: was a data_dir copied?"});
  if (peers_) {
    for (const std::string& name : peers_->without_role()) add_missing_role(to, name);
    for (const std::string& name : peers_->without_table()) add_missing_table(to, name);
    for (const std::string& node : peers_->revoked_origins())
      to.push_back({"origin_revoked", "certificate " + printable(node),
                    "it is revoked, so its events, and those that it has relayed, wait at the last relay"});
  }
  if (const std::string peers = shares_ ? shares_->refused() : ""; !peers.empty())
    to.push_back({"peer_categories_refused", "receiver.dir",
                  "new categories of " + peers + " go to dead letters there, because these peers have brought " +
                      std::to_string(peer_categories_max_) +
                      "; remove directories of old ones, or raise receiver.peer_categories_max"});
  if (const link::PauseReasons held = intake_->sessions().pause_reasons(); held.total() > 0)
    to.push_back({"streams_held", "receiver", counted(held.total(), "stream") + " paused: " + held.to_string()});
}

}  // namespace ph::relay

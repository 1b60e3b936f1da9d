#include "daemon/gateway_sessions.h"

#include <algorithm>
#include <map>
#include <memory>
#include <utility>

#include "base/mask.h"
#include "base/name.h"
#include "core/link/command_grant.h"
#include "port/commands.h"
#include "service/fleet/records.h"

namespace ph {
namespace {

constexpr size_t kSessionsAtOnce = 64;

std::vector<port::CommandRequest> session_requests(const node::Assembly& assembly) {
  std::vector<port::CommandRequest> out;
  const auto& receiver = assembly.settings()->receiver;
  if (!receiver) return out;
  node::Storage& storage = assembly.storage();
  for (const auto& [key, enrolment] : storage.tables().scan(fleet::kEnrolmentPrefix)) {
    const std::string name = key.substr(ByteView(fleet::kEnrolmentPrefix).size());
    const auto rule = std::ranges::find_if(receiver->peers,
                                           [&](const settings::Peer& peer) { return mask_matches(peer.name, name); });
    if (!is_name(name) || rule == receiver->peers.end() || storage.desk().name_revoked(name)) continue;
    link::ChannelOpen open{.filters = link::grant_commands({{"#", 2}}, rule->commands, name).filters, .name = name};
    if (const fleet::Row* const row = storage.gateways().find(name)) open.node = row->report.origin.bytes();
    if (!open.filters.empty()) out.push_back({std::move(open), rule->command_expiry, {}});
  }
  return out;
}

/// The callbacks of its open sessions keep it alive.
struct SessionOpener : std::enable_shared_from_this<SessionOpener> {
  SessionOpener(port::CommandSource& in, std::vector<port::CommandRequest> all, std::function<void()> then)
      : broker(in), waiting(std::move(all)), done(std::move(then)) {}

  void proceed() {
    for (; !waiting.empty() && open.size() < kSessionsAtOnce; waiting.pop_back())
      open[waiting.size()] = broker.open(
          std::move(waiting.back()), [self = shared_from_this(), id = waiting.size()](const port::CommandEvent& event) {
            if (!std::holds_alternative<link::Command>(event)) self->end(id);
          });
    if (open.empty()) done();
  }
  void end(size_t id) {
    const auto self = shared_from_this();
    open.erase(id);
    proceed();
  }

  port::CommandSource& broker;
  std::vector<port::CommandRequest> waiting;
  std::function<void()> done;
  std::map<size_t, std::unique_ptr<port::CommandSession>> open;
};

}  // namespace

void open_gateway_sessions(const node::Assembly& assembly, std::function<void()> done) {
  port::CommandSource* const broker = assembly.broker() ? assembly.broker()->sink().commands() : nullptr;
  if (!broker) return done();
  std::make_shared<SessionOpener>(*broker, session_requests(assembly), std::move(done))->proceed();
}

}  // namespace ph

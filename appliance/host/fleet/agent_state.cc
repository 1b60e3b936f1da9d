#include "host/fleet/agent_state.h"

#include "core/fleet/desired.h"
#include "host/helper/durable_file.h"
#include "host/revisions/revert_timer.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr size_t kStateMax = 1024UL * 1024;

}  // namespace

std::string AgentState::path(const std::string& config) {
  return revisions_of(config) + "/plan";
}

Result<AgentState> AgentState::read(const std::string& config) {
  using enum fleet::Phase;
  const auto content = read_file(path(config), kStateMax);
  if (!content && content.error().code == port::file_errors::not_found) return AgentState{};
  if (!content) return std::unexpected(content.error());
  Reader in(*content);
  const ByteView packed = in.take(content->size() - sizeof(uint32_t));
  auto state = in.fixed<uint32_t>() == crc32c(packed) ? peer::unpack<AgentState>(packed) : std::nullopt;
  if (!state)
    return fail("fleet.bad_state", path(config) + " is damaged; without it, the gateway also accepts older plans");
  if (!state->whole && (state->phase == soaking || state->phase == done || state->phase == alarmed))
    state->configuration = fleet::holdings_of(state->plan).configuration;
  return std::move(*state);
}

std::string AgentState::bytes() const {
  std::string out = peer::pack(*this);
  put_fixed(out, crc32c(out));
  return out;
}

Result<> check_fleet_agent(const std::string& config, const std::string& root_hash,
                           const std::function<Result<>()>& runs) {
  PH_ASSIGN(const AgentState state, AgentState::read(config));
  if (state.phase != fleet::Phase::applying || state.staged != root_hash) return {};
  if (state.started != root_hash) return fail("fleet.no_agent", "it has not begun the trial of this version");
  return runs();
}

}  // namespace ph::host

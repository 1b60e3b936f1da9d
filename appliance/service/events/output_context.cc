#include "service/events/output_context.h"

#include <ctime>

namespace ph::relay {

Result<std::vector<UpstreamAddress>> addresses_of(const settings::Upstream& upstream) {
  std::vector<UpstreamAddress> out;
  for (const auto& a : upstream.addresses) {
    PH_ASSIGN(port::Endpoint endpoint, port::parse_endpoint(a.address));
    out.push_back({endpoint, a.weight});
  }
  return out;
}

uint32_t local_minute(WallTime now) {
  const std::time_t seconds = std::chrono::system_clock::to_time_t(now);
  std::tm local{};
  ::localtime_r(&seconds, &local);
  return static_cast<uint32_t>(local.tm_hour * 60 + local.tm_min);
}

}  // namespace ph::relay

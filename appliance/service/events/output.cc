#include "service/events/output.h"

namespace ph::relay {

void UpstreamOutput::add_conditions(const UpstreamStatus& now, Conditions& to) const {
  const std::string about = "upstream " + now.name;
  for (const link::ReceiverStatus& r : now.receivers)
    if (r.state == link::ReceiverState::ready && !r.pause_reason.empty())
      to.push_back({"upstream_refuses", about, r.address + ": " + r.pause_reason});
  std::string clashes;
  for (const std::string& clash : now.name_clashes) clashes += clash + "; ";
  if (!clashes.empty())
    to.push_back(
        {"category_names_clash", about, clashes + "rename a category, or create the longer name at the server"});
}

}  // namespace ph::relay

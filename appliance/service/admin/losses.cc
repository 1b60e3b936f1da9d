#include "service/admin/losses.h"

#include <fmt/core.h>

#include <boost/json.hpp>

#include "base/counted.h"
#include "base/json_text.h"
#include "base/printable.h"
#include "codec/json/read.h"

namespace ph::admin {

boost::json::array losses_array(const std::vector<members::Loss>& losses) {
  boost::json::array out;
  for (const members::Loss& loss : losses)
    out.push_back(boost::json::object{{"node", loss.node},
                                      {"sessions", loss.sessions},
                                      {"messages", loss.messages},
                                      {"time", to_rfc3339(from_unix_ms(static_cast<int64_t>(loss.at_ms)))}});
  return out;
}

std::string loss_text(const boost::json::object& loss) {
  return fmt::format(
      "node {}: {} without a replica and their queues, at least {} on the way to them, and all events that wait on its "
      "disk without a copy on a remaining node",
      printable(text_field(loss, "node")), counted(number_field(loss, "sessions"), "session"),
      counted(number_field(loss, "messages"), "message"));
}

}  // namespace ph::admin

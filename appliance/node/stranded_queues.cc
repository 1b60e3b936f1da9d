#include "node/stranded_queues.h"

#include "node/route_queues.h"
#include "service/agent/agent.h"

namespace ph::node {

std::vector<config::StrandedQueue> stranded_queues(const EventPlane& events) {
  std::vector<config::StrandedQueue> out;
  if (events.changing()) return out;
  for (const spool::Orphan& orphan : events.queues().orphans())
    out.push_back({orphan.route, orphan.target, orphan.records, orphan.bytes});
  if (const agent::Agent* const agent = events.agent())
    for (const agent::AgentAlarm& alarm : agent->alarms())  // about: "target NAME"
      if (alarm.stranded_bytes > 0)
        out.push_back({{}, alarm.about.substr(alarm.about.find(' ') + 1), 0, alarm.stranded_bytes});
  return out;
}

}  // namespace ph::node

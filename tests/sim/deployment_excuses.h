// All cases in which an acknowledged event of a generated deployment need not arrive. Each is a sentence of
// docs/guarantees.md. A seed that needs a further one has found a fault of the product.
//
//   filter            `route.filter` of its origin drops it
//   queue_policy      each of its paths has a spool that drops, and it was produced before the faults had ended
//   origin_disk       its origin lost it before a later node of the path had it. Not for MQTT with `ack = "far"`.
//                     A site that publishes a message is its origin for the further sites
//   relay_disk        the same for a node on each of its paths that do not drop, if the event is a line of a tailed log
//                     that is deleted or compressed. Not with `ack = "far"`. No disk is short here, so spare copies are
//                     given up only at the limit of a spool that drops
//   destination_disk  the node that writes it to files had it, and lost it
//   no_route          it is a message of the shared topics, and was published before the edge had a route for them
#pragma once

#include <map>

#include "sim/deployment_ledger.h"

namespace ph::sim {

/// Grants the excuses that follow from the configuration to a new event.
void excuse_by_policy(DeliveryLedger& ledger, const Deployment& plan, size_t event, bool during_faults);

/// The events on the disks at the moment of an accident.
struct DiskLoss {
  EventCopies before;                     // at the victim
  EventCopies after;                      // at the victim
  std::map<size_t, EventCopies> spooled;  // committed to the spools of other hosts, by host
};

/// Call it when a tailed log with these lines is deleted or compressed.
void excuse_by_deleted_log(DeliveryLedger& ledger, const EventCopies& lines);

void excuse_by_accident(DeliveryLedger& ledger, const Deployment& plan, const DiskLoss& loss);

}  // namespace ph::sim

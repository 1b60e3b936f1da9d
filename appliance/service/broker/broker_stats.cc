#include "service/broker/options.h"

namespace ph::broker {

session::Counters sum(const std::vector<const session::Counters*>& workers) {
  session::Counters total;
  for (const session::Counters* worker : workers) add_metrics(total, *worker);
  return total;
}

}  // namespace ph::broker

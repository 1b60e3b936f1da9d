// LineInputs: the servers of all tables [[input]]. They outlive the paths of events, because syslog has no
// acknowledgement: a closed socket would lose the lines that are on their way. A reload replaces only the servers whose
// own settings or files have changed. Event plane's loop.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "node/ports.h"
#include "service/events/input.h"

namespace ph::node {

class LineInputs {
 public:
  struct Running;

  explicit LineInputs(const Ports& ports) : ports_(ports) {}

  /// Adds an Input for each table. It connects the table's server with the routes of `context` from its start() until
  /// its stop(). Errors: of the store.
  Result<> open(const relay::InputContext& context, const EventTls& material, relay::Inputs& to);
  /// Fails with input.lines_wait if `next` lacks an input whose lines cannot be written now: they would be lost.
  Result<> check(const settings::Settings& next) const;
  /// Lets the servers without a table in `next` accept nothing more, while the routes can still take their lines.
  void close_removed(const settings::Settings& next);
  /// Ends the servers that these settings do not use as they are, so that their ports are free.
  void end_unused(const settings::Settings& settings, const EventTls& material);

 private:
  const Ports& ports_;
  std::map<std::string, std::shared_ptr<Running>> running_;  // by name
};

}  // namespace ph::node

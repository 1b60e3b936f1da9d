#include "service/cluster/record_conversion.h"

namespace ph::cluster {

void change_clock(peer::MovedSession& moved, const session::Clock& from, const session::Clock& to) {
  if (const auto record = session::decode_session(moved.record, from)) moved.record = session::encode(*record, to);
  if (const auto will = session::decode_will(moved.will, from)) moved.will = session::encode(*will, to);
  for (peer::MovedEntry& entry : moved.inflight)
    if (const auto message = session::decode_message(entry.message, from))
      entry.message = session::encode(*message, to);
}

}  // namespace ph::cluster

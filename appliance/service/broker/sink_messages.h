// SinkMessages: converts the messages of the event plane to those that sessions store. Event plane's loop.
#pragma once

#include <memory>
#include <string>

#include "core/session/message.h"
#include "port/message_sink.h"

namespace ph::broker {

class SinkMessages {
 public:
  /// Returns a message that shares the payload. Consecutive ones of the same sender also share its name.
  std::shared_ptr<session::Message> convert(const port::Message& from);

 private:
  std::shared_ptr<const std::string> latest_sender_;
};

}  // namespace ph::broker

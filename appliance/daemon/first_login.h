// FirstLogin: prints the setup code of the dashboard in a container without a mounted configuration. A container has
// no console, and an operator reads its output first. The request blocks until the node answers, so it has a thread.
#pragma once

#include <string>
#include <thread>

namespace ph {

class FirstLogin {
 public:
  /// Prints the code of the node at this API socket to standard output, unless its dashboard needs none.
  explicit FirstLogin(const std::string& socket);

 private:
  std::jthread thread_;
};

}  // namespace ph

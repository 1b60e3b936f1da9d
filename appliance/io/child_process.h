// ChildProcess: another program, started without a shell. It is killed with the object unless wait() has returned.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "io/descriptor.h"

namespace ph::io {

struct Pipe {
  Descriptor out, in;  // to read from, to write to
};
Result<Pipe> make_pipe(ErrorCode failure);

struct ChildOptions {
  int input = -1, output = -1, errors = -1;  // its standard streams; -1: that of this process
  std::vector<std::string> environment;      // "NAME=value", in addition to that of this process
  std::string directory;                     // empty: that of this process
  bool inherits_descriptors = false;         // those above the streams
  bool own_group = false;                    // a process group of its own, and no ignored or blocked signals
  bool supervised = false;                   // it dies with the calling thread, and gets no ambient capabilities
  bool ends_with_parent = false;             // it gets SIGTERM when the calling thread ends
};

class ChildProcess {
 public:
  /// Starts arguments[0], which is searched in $PATH. An error has the code `failure`.
  static Result<ChildProcess> start(std::vector<std::string> arguments, ChildOptions options, ErrorCode failure);
  ChildProcess(ChildProcess&& other) noexcept : pid_(std::exchange(other.pid_, 0)) {}
  ~ChildProcess();

  pid_t pid() const { return pid_; }
  /// Sends a signal; has no effect after wait().
  void kill(int signal) const;

  struct Exit {
    int code = 0;  // 128 + signal if a signal ended the program
    int signal = 0;
  };
  /// Waits for the end. Call it at most once.
  Exit wait();

 private:
  explicit ChildProcess(pid_t pid) : pid_(pid) {}
  pid_t pid_;
};

}  // namespace ph::io

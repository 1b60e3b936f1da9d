// The root helper: actions that need root, for users that are not root.
//
// Verbs of the command line call perform(). As root it runs the action in the process itself; otherwise it sends the
// action to the socket kHelperSocket, where systemd starts `posthouse helper` as root for each connection. The helper
// performs only actions from a fixed list (HelperActions). An action takes no path, unit name or command from its
// arguments, and it validates every argument: members of the socket's group are administrators of the gateway, not of
// the machine.
//
// Protocol, over one connection for each action:
//   client: {"action": text, "arguments": object, "body": bool}, one line of at most kHelperRequestMax bytes
//           if "body" is true, the body in chunks (body.h)
//   helper: any number of lines {"progress": text}
//           {"exit": number, "text": text, "document": object}, one line; the helper then closes the connection
// An action continues if its client disappears: a lost SSH connection leaves no half-applied change.
#pragma once

#include <boost/json.hpp>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "base/time.h"
#include "host/helper/body.h"

namespace ph::host {

inline constexpr std::string_view kHelperSocket = "/run/posthouse-helper.sock";
inline constexpr size_t kHelperRequestMax = 64UL * 1024;
inline constexpr size_t kHelperAnswerMax = 16UL * 1024 * 1024;
/// Time that the helper waits for the client's next bytes, or for the client to accept bytes.
inline constexpr Duration kHelperIdleMax = 5min;

struct HelperRequest {
  std::string action;
  boost::json::object arguments;
  BodyReader body;

  /// Returns the argument if it is a text, else an empty one.
  std::string text(std::string_view name) const;
  /// Returns whether the argument is true.
  bool flag(std::string_view name) const;
};

struct HelperAnswer {
  int exit = 0;                  // exit code of the verb
  std::string text;              // for a person
  boost::json::object document;  // for --json
};

using Progress = std::function<void(std::string_view)>;
using HelperAction = std::function<HelperAnswer(HelperRequest&, const Progress&)>;

/// The fixed list of actions.
class HelperActions {
 public:
  /// Adds an action that accepts at most `body_bytes_max` bytes of body. The name must be new.
  void add(std::string name, uint64_t body_bytes_max, HelperAction run);
  /// Makes all actions fail with `reason`, except for those that `stays` selects.
  void refuse(const std::string& reason, const std::function<bool(std::string_view name)>& stays);
  /// Runs the action of the request with a body from `body`. An unknown action and an exception give exit code 2 and 1.
  HelperAnswer run(HelperRequest request, const std::function<BodyReader(uint64_t bytes_max)>& body,
                   const Progress& progress) const;

 private:
  struct Entry {
    uint64_t body_bytes_max;
    HelperAction run;
  };
  std::map<std::string, Entry, std::less<>> entries_;
};

/// Writes a line of progress to standard error.
void print_progress(std::string_view text);

/// Performs the action in this process if it is root, else through the helper's socket. `body_fd` is read up to its end
/// if the action reads its body; -1: no body.
HelperAnswer perform(const HelperActions& actions, std::string action, boost::json::object arguments, int body_fd = -1,
                     const Progress& progress = print_progress);

/// Performs the action through the socket at `path`.
HelperAnswer perform_at(const std::string& path, std::string_view action, const boost::json::object& arguments,
                        int body_fd, const Progress& progress);

/// Serves one connection: reads a request from `connection`, performs it and writes the answer.
void serve_helper(const HelperActions& actions, int connection);

}  // namespace ph::host

// LinkChain: the symbolic links on the way to a file. Kubernetes replaces a mounted file by giving one of them,
// `..data`, a new target. An editor changes no target, whether it writes the file or puts a new one in its place.
#pragma once

#include <map>
#include <string>

namespace ph::host {

class LinkChain {
 public:
  explicit LinkChain(std::string path);

  /// Returns true if a link has got another target since the last call, or since the construction. A link that is
  /// missing for a while counts when the path leads to a file again.
  bool replaced();

 private:
  std::string path_;
  std::map<std::string, std::string> targets_;  // by the path of the link
};

}  // namespace ph::host

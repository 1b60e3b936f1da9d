// EtcdAdmin: the calls of etcd's JSON gateway that administer members and databases. Each `done` runs later on the
// loop.
#pragma once

#include "core/members/etcd_plan.h"
#include "service/http/client.h"
#include "service/members/context.h"

namespace ph::members {

inline constexpr char kClientSocket[] = "client:0";

struct EtcdStatus {
  bool leader = false;
  bool no_space = false;
  uint64_t revision = 0;
  uint64_t database_bytes = 0;
  uint64_t used_bytes = 0;
};

class EtcdAdmin {
 public:
  template <class T = void>
  using Done = std::function<void(const Result<T>&)>;

  explicit EtcdAdmin(Context& context) : context_(context), client_(context.loop, context.network) {}

  port::Endpoint socket() const { return {context_.sockets + "/" + kClientSocket}; }
  void status(const Done<EtcdStatus>& done);
  /// Gets N of the version 3.N that the members have agreed on; 0: none yet.
  void agreed_minor(const Done<uint32_t>& done);
  void list(const Done<std::vector<EtcdPeer>>& done);
  /// Requires a step that changes etcd.
  void execute(const EtcdStep& step, const Done<>& done);
  /// Drops the revisions before `revision`, then returns the free pages of this member to the file system.
  void shrink(uint64_t revision, const Done<>& done);
  /// Ends the alarms with which etcd refuses writes above its quota.
  void permit_writes();

 private:
  struct Document;
  void call(const std::string& path, std::string body, Duration timeout, const Done<Document>& done);

  Context& context_;
  http::Client client_;
};

}  // namespace ph::members

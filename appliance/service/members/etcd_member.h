// EtcdMember: runs the etcd member that the roster assigns to this core, restarts it with back-off, and keeps its
// database small.
//
// Each ticket has a data directory of its own, so etcd never starts with the data of another member. A voter whose data
// is missing does not start, because it has forgotten its votes and its log; the core asks for a new ticket instead.
// It does the same if etcd keeps ending with a fatal error, as it does with a damaged log or one from a snapshot.
#pragma once

#include "port/membership.h"
#include "service/members/etcd_admin.h"
#include "service/members/etcd_tunnel.h"

namespace ph::members {

class EtcdMember {
 public:
  explicit EtcdMember(Context& context);

  /// Returns whether a suitable program is installed; nullopt while the check runs.
  std::optional<Result<>> check_program();
  void tick();
  /// Asks the process to end, so that a leader hands its role over. Do not call tick() afterwards.
  void stop();

  EtcdAdmin& admin() { return admin_; }
  const port::EtcdView& view() const { return view_; }
  /// Returns true if the present process has answered a request.
  bool serves() const { return answered_.has_value(); }
  uint64_t lost_ticket() const { return lost_ticket_; }

 private:
  Result<> start();
  std::vector<std::string> arguments() const;
  void on_line(ByteView line);
  void on_exit(int status);
  void end_process();
  void on_failure(std::string reason);
  void on_status(const EtcdStatus& status);
  void remove_old_data();

  Context& context_;
  EtcdAdmin admin_{context_};
  EtcdTunnel tunnel_{context_};
  port::EtcdView view_;
  std::unique_ptr<port::Process> checker_;
  std::optional<Result<>> checked_;
  Instant check_at_{};
  std::string data_;  // name of the data directory; empty: the node has no member
  bool old_data_removed_ = false;
  uint64_t lost_ticket_ = 0;
  std::string damaged_data_;  // directory that is set aside instead of deleted
  int crashes_ = 0;           // in a row, which the data may have caused
  bool other_cause_ = false;  // the output of the process has a fault that new data would not end
  std::unique_ptr<port::Process> process_;
  std::string last_error_;  // in the output of the process
  Instant start_at_{};
  unsigned failures_ = 0;
  std::optional<Instant> answered_;
  Instant status_at_{};
  Instant shrink_at_{};
  bool calling_ = false;
  bool stopping_ = false;
};

}  // namespace ph::members

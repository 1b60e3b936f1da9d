// MemberCertificate: decides when a gateway enrols, and when it asks for a renewal (core/fleet/docs/enrolment.md).
// Event plane's loop.
#pragma once

#include <string>

#include "port/loop.h"
#include "service/fleet/member_host.h"

namespace ph::fleet {

class MemberCertificate {
 public:
  MemberCertificate(MemberHost& host, port::Loop& loop) : host_(host), loop_(loop) {}

  /// Call it at the start, and after each change of the settings.
  void configure();
  /// Call it once a second.
  void tick();
  /// A manager has answered over the link.
  void confirmed(bool renew);
  /// No manager has answered. The cause can be the certificate, whatever the clock of this machine shows.
  void doubted();
  /// Ends the wait after a failure.
  void hurry();

  MemberHost::End end() const { return end_; }
  /// Returns why the gateway has not enrolled, or has not got a renewal that it needs; empty: neither is the case.
  const std::string& trouble() const { return trouble_; }

 private:
  void install(const link::Answer& answer);
  void retry(const std::string& reason, bool certain);

  MemberHost& host_;
  port::Loop& loop_;
  MemberHost::End end_;
  Instant due_ = Instant::max();
  unsigned failures_ = 0;
  bool busy_ = false;
  bool needed_ = false;
  std::string trouble_;
};

}  // namespace ph::fleet

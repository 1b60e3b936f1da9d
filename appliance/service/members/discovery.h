// Discovery: sends inquiries to seeds, to the addresses in DNS, and to the cores of the roster, one after the other.
// An inquiry needs neither etcd nor a connection of the hub, so it also works for a node that is no member, or whose
// roster is stale.
#pragma once

#include <map>

#include "service/members/context.h"

namespace ph::members {

struct Contact {
  std::string certificate;  // the common name that its certificate must have
  port::Endpoint at;
  bool from_dns = false;  // `certificate` is an alternative name instead
  auto operator<=>(const Contact&) const = default;
};

class Discovery {
 public:
  /// A failed connection is an answer with Verdict::busy.
  using OnAnswer = std::function<void(const Contact& from, const Request& request, const Answer& answer)>;

  Discovery(Context& context, OnAnswer on_answer);
  ~Discovery();

  /// Sends the request, unless the previous one to this contact is unanswered.
  void ask(const Contact& contact, Request request);
  void ask_next(const Request& request);
  /// Drops all inquiries and answers. Do not call it inside OnAnswer.
  void reset();
  /// Returns true if this node is the first of several seeds, and the last answer of each other one is Verdict::alone.
  bool may_found() const;
  /// Returns the reasons in the last answers.
  std::string obstacles() const;

 private:
  class Inquiry;
  struct State {
    std::unique_ptr<Inquiry> inquiry;
    Verdict verdict = Verdict::busy;
    std::string reason;
  };

  std::vector<Contact> contacts() const;
  void look_up();

  Context& context_;
  const OnAnswer on_answer_;
  std::map<Contact, State> states_;
  size_t next_ = 0;
  std::vector<Contact> from_dns_;
  std::string dns_error_;
  Instant look_up_at_{};
};

}  // namespace ph::members

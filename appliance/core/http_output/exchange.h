// Exchange: the HTTP requests that deliver one Request, usually one. If the server refuses the times of events
// (time_refusal.h), a further one has them with the current time. Pure. core/delivery/docs/README.md has the reasons.
//
// Driver: send append_body() with id(), and pass the result to answered(), until that returns the answer for the lane.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "core/http_output/answer.h"
#include "core/http_output/outgoing.h"
#include "core/http_output/time_refusal.h"

namespace ph::post {

/// The facts that exchanges have learned about one server. They only save requests, so they may be forgotten.
struct TimeLimits {
  static constexpr size_t kScopesMax = 16'384;  // more: all are forgotten
  struct Scope {
    int64_t oldest_ns = 0;         // that the server accepts
    int64_t ahead_ns = INT64_MAX;  // it refuses times so far in the future
    int64_t learned_ns = 0;
  };
  std::map<std::string, Scope> scopes;  // by destination, which the labels of a stream may follow
  int64_t clock_offset_ns = 0;          // of the server
  bool takes_metadata = true;           // Loki's structured metadata
};

class Exchange {
 public:
  /// The arguments must outlive the exchange.
  Exchange(const Request& request, const BodyOptions& options, TimeLimits& limits, WallTime now);

  /// These three describe the next HTTP request. Another body has another id.
  void append_body(std::string& out) const;
  std::string id() const;
  uint64_t events() const;

  /// `response`: null if none came. Returns nullopt if a further HTTP request follows.
  std::optional<Answer> answered(Answer answer, const http::Response* response, WallTime now);
  /// Returns the number of events that the server has accepted with a replaced time.
  uint64_t replaced() const { return replaced_; }

 private:
  /// The events of one HTTP request.
  struct Round {
    std::vector<Group> groups;
    unsigned refusals = 0;  // that named no limit
    bool renewed = false;   // the replacement was refused, too
  };
  TimeLimits::Scope known(const std::string& name) const;
  TimeLimits::Scope& scope(const std::string& labels);
  void learn(const std::string& labels, const TimeRefusal& refusal);
  void read_clock(const http::Response& response, WallTime now);
  void apply_limits(Group& group);
  void plan_streams(std::vector<Group> groups);
  void replace(Outgoing& one) const;
  bool renew();

  std::optional<Answer> accepted(Answer answer);
  std::optional<Answer> loki_refused(Answer answer, const TimeRefusal& refusal);
  bool sort_out(Group& group, const TimeRefusal& refusal);
  bool replace_by_guess(const TimeRefusal& refusal);
  std::optional<Answer> bulk_answered(Answer answer);
  Answer failed(Answer answer);

  const Request& request_;
  const BodyOptions& options_;
  TimeLimits& limits_;
  const std::string destination_;  // OTLP: the first category, because the driver combines destinations
  int64_t now_ns_;                 // by the server's clock
  std::deque<Round> rounds_;
  std::vector<uint32_t> stored_;  // Loki: places that earlier rounds have delivered
  Answer bulk_;                   // Elasticsearch: the results of earlier rounds
  uint64_t replaced_ = 0;
  mutable bool sent_metadata_ = false;  // Loki: in the last body. Another exchange may have changed `limits_` since
};

}  // namespace ph::post

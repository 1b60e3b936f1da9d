// Request: the call in an HTTP request, and whether this node or the cluster performs it. Reads and replays share these
// parameters, the policy for gaps, and the fields that report losses. Event plane's loop.
#pragma once

#include <boost/json/object.hpp>
#include <string>
#include <vector>

#include "service/consumers/context.h"

namespace ph::consumers {

struct Request {
  Call call;
  bool cluster = false;
  bool fail_on_gap = false;

  /// Checks the caller's rights, and reads the parameters of range_query(). A `position` replaces `after`.
  static Result<Request> of(const Context& context, const http::Exchange& exchange, const std::string& position = {});
  /// The same without a category, so the caller must check the rights.
  static Result<Request> of_query(const Context& context, const http::Exchange& exchange,
                                  const std::string& position = {});

  /// With `fail_on_gap`, consumer.gap or consumer.absent replaces the first batch that lacks events.
  Result<BatchSource> read(const Context& context) const;
  void perform(const Context& context, Call::Kind kind, const BatchDone& done) const;
};

/// Reads a bound of a range. The error contains `name`.
Result<WallTime> parse_time_or_age(std::string_view name, std::string_view text, WallTime now);

http::Property cluster_parameter();
/// Returns the parameters that select events in any category, followed by `others`.
std::vector<http::Property> selection_query(std::vector<http::Property> others);
/// Returns the parameters that Request::of() reads, followed by `others`.
std::vector<http::Property> range_query(std::vector<http::Property> others);
/// Returns whether the parameter has the value `yes`; `otherwise` if it is missing.
Result<bool> choice_in(const http::Query& query, const std::string& name, const std::string& yes, const std::string& no,
                       bool otherwise = false);

/// Adds those of "missed_bytes", "gaps", "damaged" and "absent" that the batch has.
void add_losses(const Batch& batch, boost::json::object& to);
/// Returns the response to a confirmation.
std::string confirmed_json(const Batch& batch);
std::vector<http::Property> confirmed_fields();
/// Returns the last line of a stream that has failed.
std::string error_line(const Error& error);
/// Returns the sentence that reports a gap.
std::string gap_text(const Gap& gap);

}  // namespace ph::consumers

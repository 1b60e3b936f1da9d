#include "cli/events_node.h"

#include <fmt/core.h>
#include <poll.h>
#include <unistd.h>

#include <boost/json.hpp>
#include <cstdlib>
#include <set>

#include "base/counted.h"
#include "base/join.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/ssh.h"
#include "codec/json/read.h"
#include "codec/json/size.h"
#include "io/clock.h"
#include "service/admin/json_text.h"
#include "service/consumers/cluster_position.h"
#include "service/consumers/read_api.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kEventsFailed{"events.failed"};

ErrorCode store_code_of(const boost::json::object& refusal) {
  const std::string code = text_field(refusal, "code");
  if (code == "GAP") return store_errors::gap;
  if (code == "LEASED") return store_errors::leased;
  if (code == "LEASE_LOST") return store_errors::lease_lost;
  return code.starts_with("BAD_") ? store_errors::invalid : kEventsFailed;
}

/// Reads the format `batches`. It passes on only whole batches, so a lost connection leaves no half line.
class BatchReader {
 public:
  using Take = std::function<void(const boost::json::object& head, std::string& lines)>;
  explicit BatchReader(Take take) : take_(std::move(take)) {}

  void add(ByteView part) {
    while (!part.empty()) {
      if (left_ == 0) {
        const size_t size = std::min(part.find('\n'), part.size() - 1) + 1;
        line_ += part.substr(0, size);
        part.remove_prefix(size);
        if (line_.size() > kHeadBytesMax) refuse();
        if (!line_.ends_with('\n')) return;
        if (!json_values_within(line_, kHeadValuesMax)) refuse();
        head_ = parse_object_or_empty(std::exchange(line_, {}));
        left_ = number_field(head_, "bytes");
        if (left_ > kLinesBytesMax) refuse();
        lines_.clear();
      }
      const ByteView own = part.substr(0, left_);
      lines_ += own;
      part.remove_prefix(own.size());
      left_ -= own.size();
      if (left_ == 0) take_(head_, lines_);
    }
  }

 private:
  // No node exceeds these. A batch has 1 MiB, or one event, whose envelope can be six times as large as a record.
  static constexpr size_t kHeadBytesMax = 16UL << 20, kHeadValuesMax = 1'000'000, kLinesBytesMax = 112UL << 20;

  /// The response may never end, so the process does. Its lease expires.
  [[noreturn]] static void refuse() {
    std::_Exit(report_error(kFailed, {kEventsFailed, "the response has a batch that is too long for one of a node"}));
  }

  const Take take_;
  std::string line_, lines_;
  boost::json::object head_;
  uint64_t left_ = 0;
};

class NodeStore final : public EventStore {
 public:
  explicit NodeStore(EventsReadOptions options) : o_(std::move(options)) {
    o_.cluster = o_.cluster || consumers::is_cluster_position(o_.after);
  }

  Result<> read(const Read& what, const Take& take) override {
    Result<> done = stream({.target = read_target(what)}, std::bind_front(&NodeStore::take_batch, this, take));
    waiting_ = !done && done.error().code == store_errors::leased;
    return done;
  }

  Result<std::string> confirm(const std::string& position, const std::string& lease) override {
    boost::json::object body{{"position", position}};
    if (!lease.empty()) body["lease"] = lease;
    PH_ASSIGN(const std::string text, send({"PUT", consumer_target(""), admin::json_text(body)}));
    const boost::json::object answer = parse_object_or_empty(text);
    if (const auto absent = text_list(answer, "absent"); !absent.empty()) {
      const std::string detail = "confirmed, except on the absent members: " + join_texts(absent);
      if (o_.command.empty()) return fail(kEventsFailed, detail);
      note(detail);  // each later confirmation has their parts again
    }
    return text_field(answer, "position");
  }

  /// Keeps no connection, because followers would use up those of the node.
  Result<> renew(const std::string& lease) override {
    NodeStore own(o_);
    PH_TRY(own.send({"PUT", lease_target(lease)}));
    return {};
  }

  Result<> release(const std::string& lease) override {
    NodeStore own(o_);  // a read may be running
    PH_TRY(own.send({"DELETE", lease_target(lease)}));
    return {};
  }

  bool print_refusal() const override {
    if (refusal_) report_refusal(o_, *refusal_);
    return refusal_.has_value();
  }

  int replay(const std::string& target, const std::string& route) {
    boost::json::object progress{{"position", ""}, {"events", 0}};
    boost::json::array gaps;
    LossReport losses;
    const Result<> whole =
        stream({"POST", events_target(o_, "/replay", with_range(o_.after, {{"to", target}, {"route", route}}))},
               [&](const boost::json::object& line, std::string&) {
                 if (!line.contains("position")) return;
                 progress = line;
                 losses.add(batch_of_head(line));
                 for_each_object(line, "gaps", [&gaps](const boost::json::object& gap) { gaps.emplace_back(gap); });
               });
    const int code = whole ? losses.exit_code() : report_store_error(o_, this, whole.error());
    if (!gaps.empty()) progress["gaps"] = std::move(gaps);
    std::string done = counted(number_field(progress, "events"), "event") + " queued for " + target;
    if (const uint64_t filtered = number_field(progress, "filtered"))
      done += ", " + std::to_string(filtered) + " dropped by filters";
    if (whole) print_done(o_, admin::json_text(progress), done);
    if (const std::string position = text_field(progress, "position"); !whole && !position.empty())
      fmt::print(stderr, "posthouse: {}; continue with --after {}\n", printable(done), printable(position));
    return code;
  }

 private:
  Parameters with_range(const std::string& after, Parameters more) const {
    more.insert(more.end(), {{"after", after}, {"on_gap", o_.fail_on_gap ? "fail" : ""}});
    return with_selection(o_, std::move(more));
  }

  std::string read_target(const Read& what) const {
    Parameters more{{"format", "batches"}, {"consumer", o_.consumer}, {"follow", o_.follow ? "true" : ""}};
    if (what.one_batch)
      more.insert(more.end(), {{"batches", "1"}, {"batch_bytes", std::to_string(consumers::kBatchBytesMax)}});
    if (o_.context || (o_.json && o_.command.empty())) more.emplace_back("context", "true");
    more.emplace_back("lease", what.lease);
    if (what.lease_time > 0s) more.emplace_back("lease_time", fmt::format("{}ms", what.lease_time / 1ms));
    // The node counts this time back from the moment at which it handles the request. Without a margin, it would miss
    // a confirmation in the first milliseconds of the wait, and these events would be processed twice.
    constexpr Duration kRequestTakesMax = 5s;
    if (waiting_) more.emplace_back("waited_ms", std::to_string((io::steady_now() - began_ + kRequestTakesMax) / 1ms));
    return events_target(o_, "", with_range(what.after, std::move(more)));
  }

  std::string consumer_target(const std::string& rest) const {
    return events_target(o_, "/consumers/" + http::percent_encode(o_.consumer) + rest,
                         {{"cluster", o_.cluster ? "true" : ""}});
  }
  std::string lease_target(const std::string& lease) const {
    return consumer_target("/leases/" + http::percent_encode(lease));
  }

  Result<std::string> send(http::Request request, const EventsClient::OnPart& on_part = {}) {
    refusal_.reset();
    PH_ASSIGN(http::Response response, client_.ask(std::move(request), on_part));
    if (response.status < 300) return std::move(response.body);
    const boost::json::object body = parse_object_or_empty(response.body);
    refusal_ = std::move(response);
    return fail(store_code_of(body), text_field(body, "message"));
  }

  /// Prints the notes of a response, and returns the error in its last line.
  Result<> stream(http::Request request, const BatchReader::Take& take) {
    Result<> last;
    BatchReader reader([&](const boost::json::object& head, std::string& lines) {
      if (head.contains("error")) last = fail(store_code_of(head), text_field(head, "error"));
      if (head.contains("note")) note(text_field(head, "note"));
      for (const std::string& text : text_list(head, "notes")) note(text);
      take(head, lines);
    });
    const auto sent = send(std::move(request), [&reader](ByteView part) { reader.add(part); });
    return sent || !last ? last : std::unexpected(sent.error());
  }

  void take_batch(const Take& take, const boost::json::object& head, std::string& lines) {
    if (head.empty()) end_if_output_is_closed();
    if (!head.contains("position")) return;
    EventBatch batch = batch_of_head(head);
    if (end_.empty()) end_ = text_field(head, "end");
    batch.last = !end_.empty() && consumers::reaches(batch.position, end_);
    batch.lines.swap(lines);
    take(batch);
    batch.lines.swap(lines);  // the next batch uses the memory again
  }

  /// --exec makes a request for each batch, and each response has the notes.
  void note(const std::string& text) {
    if (notes_.insert(text).second || o_.command.empty()) fmt::print(stderr, "posthouse: note: {}\n", printable(text));
  }

  EventsReadOptions o_;
  EventsClient client_{o_};
  const Instant began_ = io::steady_now();
  std::optional<http::Response> refusal_;  // of the last request
  std::set<std::string> notes_;
  std::string end_;       // as of the first batch, so that a producer cannot keep the command running
  bool waiting_ = false;  // for the lease
};

}  // namespace

Parameters with_selection(const EventsReadOptions& o, Parameters more) {
  more.insert(more.end(), {{"since", o.since},
                           {"until", o.until},
                           {"event_since", o.event_since},
                           {"event_until", o.event_until},
                           {"origin", o.origin},
                           {"topic", o.topic},
                           {"match", o.match},
                           {"cluster", o.cluster ? "true" : ""}});
  return more;
}

EventBatch batch_of_head(const boost::json::object& head) {
  EventBatch out{.position = text_field(head, "position"),
                 .events = number_field(head, "events"),
                 .with_context = flag_field(head, "context"),
                 .missed_bytes = number_field(head, "missed_bytes"),
                 .damaged = text_list(head, "damaged"),
                 .absent = text_list(head, "absent")};
  for_each_object(head, "gaps", [&out](const boost::json::object& gap) {
    out.gaps.push_back(
        {text_field(gap, "after"), text_field(gap, "until"), text_field(gap, "node"), flag_field(gap, "certain")});
  });
  return out;
}

void end_if_output_is_closed() {
  pollfd output{STDOUT_FILENO, 0, 0};
  if (::poll(&output, 1, 0) > 0) std::_Exit(kFailed);
}

Result<std::unique_ptr<EventStore>> open_node_store(const EventsReadOptions& options) {
  EventsReadOptions own = options;
  if (own.url.empty() && !ssh_consumer()) {  // once, not for each renewal
    own.socket = socket_of(own.socket, own.config).value_or("");
    if (own.socket.empty()) return fail(store_errors::invalid, "the socket of the node is unknown");
  }
  return std::make_unique<NodeStore>(std::move(own));
}

int replay_at_node(const EventsReadOptions& options, const std::string& target, const std::string& route) {
  return NodeStore(options).replay(target, route);
}

}  // namespace ph::cli

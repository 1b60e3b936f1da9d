#include "cli/events_read.h"

#include <fmt/core.h>
#include <poll.h>
#include <sys/mman.h>
#include <unistd.h>

#include <array>
#include <boost/json.hpp>
#include <cerrno>
#include <cstdlib>

#include "base/base64.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "base/utf8.h"
#include "cli/cli.h"
#include "codec/json/read.h"
#include "host/helper/descriptor.h"
#include "io/child_process.h"
#include "io/write_all.h"
#include "service/admin/json_text.h"
#include "service/consumers/read_api.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kBatchFailed{"cli.batch_failed"};

struct EventBatch {
  std::string position;
  uint64_t events = 0;
  std::string lines;
  std::string end;  // position behind all stored events; empty for a follower
};

Result<> write_whole(int descriptor, ByteView bytes) {
  if (!io::write_all(descriptor, bytes)) return fail_errno(kBatchFailed, "the events cannot be written", errno);
  return {};
}

/// Reads the format `batches` (service/consumers/read_api.h), and prints its warnings. It passes on only whole batches,
/// so a lost connection leaves no half line.
class BatchReader {
 public:
  explicit BatchReader(std::function<void(const EventBatch&)> take) : take_(std::move(take)) {}

  void add(ByteView part) {
    while (!part.empty()) {
      if (left_ == 0) {
        const size_t size = std::min(part.find('\n'), part.size() - 1) + 1;
        head_ += part.substr(0, size);
        part.remove_prefix(size);
        if (head_.ends_with('\n')) begin(std::exchange(head_, {}));
        continue;
      }
      const ByteView own = part.substr(0, left_);
      batch_.lines += own;
      part.remove_prefix(own.size());
      left_ -= own.size();
      if (left_ == 0) take_(batch_);
    }
  }
  /// Returns true if events were skipped.
  bool incomplete() const { return incomplete_; }

 private:
  void begin(const std::string& line) {
    const boost::json::value parsed = parse_json(line);
    if (!parsed.is_object()) return end_if_output_is_closed();
    const boost::json::object& head = parsed.get_object();
    warn_of(head);
    batch_.position = text_field(head, "position");
    batch_.end = text_field(head, "end");
    batch_.events = number_field(head, "events");
    batch_.lines.clear();
    left_ = number_field(head, "bytes");
    if (left_ == 0 && !batch_.position.empty()) take_(batch_);
  }

  void warn_of(const boost::json::object& head) {
    for (const char* kind : {"note", "error"})
      if (head.contains(kind)) fmt::print(stderr, "posthouse: {}: {}\n", kind, printable(text_field(head, kind)));
    if (const uint64_t missed = number_field(head, "missed_bytes"); missed > std::exchange(missed_, missed))
      fmt::print(stderr, "posthouse: warning: retention has deleted {} bytes of unconfirmed events\n", missed);
    if (const boost::json::value* const damaged = head.if_contains("damaged")) {
      fmt::print(stderr, "posthouse: skipped the rest of damaged chunks: {}\n", admin::json_text(*damaged));
      incomplete_ = true;
    }
  }

  /// Without events, no write would notice that the reader of the output has gone.
  static void end_if_output_is_closed() {
    pollfd output{STDOUT_FILENO, 0, 0};
    if (::poll(&output, 1, 0) > 0) std::_Exit(kFailed);
  }

  const std::function<void(const EventBatch&)> take_;
  std::string head_;
  EventBatch batch_;
  uint64_t left_ = 0;
  uint64_t missed_ = 0;
  bool incomplete_ = false;
};

std::string batch_json(const EventBatch& batch) {
  boost::json::array events;
  for (ByteView rest = batch.lines; !rest.empty();) {
    const ByteView line = take_line(rest);
    if (is_utf8(line))
      events.emplace_back(line);
    else
      events.emplace_back(boost::json::object{{"base64", security::base64_encode(line)}});
  }
  return admin::json_text(boost::json::object{{"schema", 1}, {"position", batch.position}, {"events", events}}) + "\n";
}

Result<> print_batch(const EventsReadOptions& o, const EventBatch& batch) {
  if (o.json) return write_whole(STDOUT_FILENO, batch_json(batch));
  if (o.format.empty() ? !o.consumer.empty() : o.format == "batches")
    PH_TRY(write_whole(STDOUT_FILENO, fmt::format("{} {}\n", printable(batch.position), batch.events)));
  if (::isatty(STDOUT_FILENO) == 0) return write_whole(STDOUT_FILENO, batch.lines);
  std::string shown;  // events must not control the terminal
  for (ByteView rest = batch.lines; !rest.empty();) {
    const ByteView line = take_line(rest);
    append_printable(shown, line);
    shown += '\n';
  }
  return write_whole(STDOUT_FILENO, shown);
}

/// The command gets a file as its input, so it may stop reading at any time.
Result<> run_for_batch(const EventsReadOptions& o, const EventBatch& batch) {
  const host::Descriptor input(::memfd_create("events", MFD_CLOEXEC));
  if (!input.open()) return fail_errno(kBatchFailed, "memfd_create", errno);
  PH_TRY(write_whole(input.get(), batch.lines));
  ::lseek(input.get(), 0, SEEK_SET);
  io::ChildOptions how{.input = input.get(), .inherits_descriptors = true};
  how.environment = {"POSTHOUSE_CATEGORY=" + o.category, "POSTHOUSE_POSITION=" + batch.position,
                     "POSTHOUSE_EVENTS=" + std::to_string(batch.events)};
  PH_ASSIGN(auto child, io::ChildProcess::start({"/bin/sh", "-c", o.command, "sh"}, std::move(how), kBatchFailed));
  const auto [code, signal] = child.wait();
  if (code == 0) return {};
  return fail(kBatchFailed,
              fmt::format("the command ended with {} {}, so the batch {} is not confirmed",
                          signal == 0 ? "exit code" : "signal", signal == 0 ? code : signal, batch.position));
}

http::Request read_request(const EventsReadOptions& o, const std::string& after, Parameters more = {}) {
  more.insert(more.end(), {{"format", "batches"},
                           {"consumer", o.consumer},
                           {"after", after},
                           {"since", o.since},
                           {"until", o.until},
                           {"follow", o.follow ? "true" : ""}});
  return {.target = events_target(o, "", more)};
}

http::Request confirmation(const EventsReadOptions& o, const std::string& position) {
  return {"PUT", events_target(o, "/consumers/" + http::percent_encode(o.consumer)),
          admin::json_text(boost::json::object{{"position", position}})};
}

/// Requests one batch at a time, so that no connection is open while the command runs.
int run_for_batches(const EventsReadOptions& o) {
  EventsClient client(o);
  EventBatch batch{o.after, 0, {}};
  BatchReader reader([&batch](const EventBatch& got) { batch = got; });
  const Parameters one{{"batches", "1"}, {"batch_bytes", std::to_string(consumers::kBatchBytesMax)}};
  std::string end;  // as of the first batch, so that a producer cannot keep the command running
  while (true) {
    const std::string before = batch.position;
    batch.events = 0;
    if (!client.send(read_request(o, before, one), [&reader](ByteView part) { reader.add(part); }))
      return client.code();
    if (batch.events > 0)
      if (const Result<> ran = run_for_batch(o, batch); !ran) return report_error(kFailed, ran.error());
    if (!batch.position.empty() && !client.send(confirmation(o, batch.position))) return client.code();
    if (end.empty()) end = batch.end;
    if (batch.events == 0 || (!end.empty() && batch.position >= end)) return reader.incomplete() ? kFailed : kDone;
  }
}

}  // namespace

int read_events(const EventsReadOptions& o) {
  if (!o.command.empty()) return run_for_batches(o);
  BatchReader reader([&o](const EventBatch& batch) {
    if (const Result<> printed = print_batch(o, batch); !printed) std::_Exit(report_error(kFailed, printed.error()));
  });
  EventsClient client(o);
  if (!client.send(read_request(o, o.after), [&reader](ByteView part) { reader.add(part); })) return client.code();
  return reader.incomplete() ? kFailed : kDone;
}

int confirm_events(const EventsReadOptions& o, const std::string& position) {
  EventsClient client(o);
  const auto answer = client.send(confirmation(o, position));
  if (answer && o.json) print_json(*answer);
  return client.code();
}

}  // namespace ph::cli

#include "cli/events_read.h"

#include <fmt/core.h>
#include <poll.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <boost/json.hpp>
#include <cerrno>
#include <cstdlib>

#include "base/base64.h"
#include "base/join.h"
#include "base/printable.h"
#include "base/saved_text.h"
#include "base/utf8.h"
#include "cli/bucket_store.h"
#include "cli/cli.h"
#include "cli/events_node.h"
#include "host/helper/descriptor.h"
#include "io/child_process.h"
#include "io/clock.h"
#include "io/random_seed.h"
#include "io/repeating_thread.h"
#include "io/write_all.h"
#include "service/admin/json_text.h"
#include "service/consumers/request.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kBatchFailed{"cli.batch_failed"};
constexpr Duration kLeaseOfRun = 10s;
constexpr Duration kLeaseOfScript = 5min;  // nothing renews it between two commands
constexpr int kLeaseRetryMs = 500;
constexpr size_t kPrintedSlice = 1UL << 20;

Result<> write_whole(int descriptor, ByteView bytes) {
  if (!io::write_all(descriptor, bytes)) return fail_errno(kBatchFailed, "the events cannot be written", errno);
  return {};
}

consumers::Gap gap_of(const EventGap& gap) {
  return {gap.after, gap.until, gap.certain, gap.node};
}

/// Removes and returns the beginning of a text, up to the end of a character.
ByteView take_slice(ByteView& text) {
  size_t size = std::min(text.size(), kPrintedSlice);
  for (int more = 3; more > 0 && size < text.size() && (text[size] & 0xC0) == 0x80; --more) ++size;
  return std::exchange(text, text.substr(size)).substr(0, size);
}

Result<> write_if_full(std::string& out) {
  return out.size() < kPrintedSlice ? Result<>() : write_whole(STDOUT_FILENO, std::exchange(out, {}));
}

/// Returns the JSON of an array or a string without its first and last character.
std::string inner_json(const boost::json::value& value) {
  const std::string text = admin::json_text(value);
  return text.substr(1, text.size() - 2);
}

Result<> print_long_json_event(ByteView line, std::string& out) {
  constexpr size_t kBase64Slice = kPrintedSlice / 3 * 3;  // needs no padding
  const bool text = is_utf8(line);
  out += text ? R"(")" : R"({"base64":")";
  while (!line.empty()) {
    out +=
        text ? inner_json(boost::json::value(take_slice(line))) : security::base64_encode(line.substr(0, kBase64Slice));
    if (!text) line.remove_prefix(std::min(line.size(), kBase64Slice));
    PH_TRY(write_if_full(out));
  }
  out += text ? R"(")" : R"("})";
  return {};
}

/// Appends the members `events` and `context`, from the first element to the last one.
Result<> print_events_and_context(ByteView objects, std::string& out) {
  constexpr ByteView kText = R"("payload":")", kBinary = R"("payload_base64":")";
  std::string context;
  for (const char* separator = ""; !objects.empty(); separator = ",") {
    const ByteView object = take_line(objects);
    // The event is the last member, and all quotes in it are escaped.
    const auto text = static_cast<ptrdiff_t>(object.rfind(kText)),
               binary = static_cast<ptrdiff_t>(object.rfind(kBinary));
    if (std::max(text, binary) < 1 || !object.ends_with('}')) return fail(kBatchFailed, "an event has no payload");
    const auto member = static_cast<size_t>(std::max(text, binary));
    context.append(separator).append(object.substr(0, std::max<size_t>(member - 1, 1))).push_back('}');
    ByteView value = object.substr(member + (text > binary ? kText : kBinary).size() - 1);
    if (text > binary) value.remove_suffix(1);
    out.append(separator).append(text > binary ? "" : R"({"base64":)");
    while (!value.empty()) {
      out += printable_json(std::string(take_slice(value)));
      PH_TRY(write_if_full(out));
    }
  }
  out.append(R"(],"context":[)").append(printable_json(std::move(context)));
  return {};
}

/// Prints the events in slices, because their JSON can be many times as large as the batch.
Result<> print_json_batch(const EventBatch& batch) {
  constexpr ByteView kEventsBegin = R"("events":[)";
  boost::json::object head{{"schema", 1}, {"position", batch.position}, {"events", boost::json::array()}};
  consumers::Batch losses{.missed_bytes = batch.missed_bytes, .damaged = batch.damaged, .absent = batch.absent};
  for (const EventGap& gap : batch.gaps) losses.gaps.push_back(gap_of(gap));
  consumers::add_losses(losses, head);
  const std::string around = admin::json_text(head);
  const size_t middle = around.find(kEventsBegin) + kEventsBegin.size();
  std::string out = around.substr(0, middle);
  if (batch.with_context) PH_TRY(print_events_and_context(batch.lines, out));
  for (ByteView rest = batch.with_context ? ByteView() : ByteView(batch.lines); !rest.empty();) {
    if (rest.size() < batch.lines.size()) out += ',';
    const size_t size = rest.substr(0, kPrintedSlice).rfind('\n') + 1;
    boost::json::array events;
    for (ByteView lines = std::exchange(rest, rest.substr(size)).substr(0, size); !lines.empty();) {
      const ByteView line = take_line(lines);
      if (is_utf8(line))
        events.emplace_back(line);
      else
        events.emplace_back(boost::json::object{{"base64", security::base64_encode(line)}});
    }
    if (size == 0) PH_TRY(print_long_json_event(take_line(rest), out));
    out += inner_json(std::move(events));
    if (!rest.empty()) PH_TRY(write_if_full(out));
  }
  return write_whole(STDOUT_FILENO, out.append(around, middle).append("\n"));
}

Result<> print_batch(const EventsReadOptions& o, const EventBatch& batch) {
  if (o.json) return print_json_batch(batch);
  if (o.format.empty() ? !o.consumer.empty() : o.format == "batches")
    PH_TRY(write_whole(STDOUT_FILENO, fmt::format("{} {}\n", printable(batch.position), batch.events)));
  if (::isatty(STDOUT_FILENO) == 0) return write_whole(STDOUT_FILENO, batch.lines);
  std::string shown;  // events must not control the terminal
  for (ByteView rest = batch.lines; !rest.empty(); shown += '\n')
    for (ByteView line = take_line(rest); !line.empty();) {
      append_printable(shown, take_slice(line));
      PH_TRY(write_if_full(shown));
    }
  return write_whole(STDOUT_FILENO, shown);
}

/// The command gets a file as its input, so it may stop reading at any time. It must not outlive the lease.
Result<> run_for_batch(const EventsReadOptions& o, const EventBatch& batch) {
  const host::Descriptor input(::memfd_create("events", MFD_CLOEXEC));
  if (!input.open()) return fail_errno(kBatchFailed, "memfd_create", errno);
  PH_TRY(write_whole(input.get(), batch.lines));
  ::lseek(input.get(), 0, SEEK_SET);
  io::ChildOptions how{.input = input.get(), .inherits_descriptors = true, .ends_with_parent = true};
  how.environment = {"POSTHOUSE_CATEGORY=" + o.category, "POSTHOUSE_POSITION=" + batch.position,
                     "POSTHOUSE_EVENTS=" + std::to_string(batch.events)};
  PH_ASSIGN(auto child, io::ChildProcess::start({"/bin/sh", "-c", o.command, "sh"}, std::move(how), kBatchFailed));
  const auto [code, signal] = child.wait();
  if (code == 0) return {};
  return fail(kBatchFailed,
              fmt::format("the command ended with {} {}, so the batch {} is not confirmed",
                          signal == 0 ? "exit code" : "signal", signal == 0 ? code : signal, batch.position));
}

Result<std::unique_ptr<EventStore>> open_store(const EventsReadOptions& o) {
  if (!o.bucket.empty()) return open_bucket_store(o);
  return open_node_store(o);
}

/// A read that only prints confirms nothing, so it may run beside the consumer, unless an option asks for the lease. In
/// a bucket, the position is part of the lease's object, so each named read takes it.
bool takes_lease(const EventsReadOptions& o) {
  return !o.consumer.empty() &&
         (!o.command.empty() || !o.lease.empty() || o.lease_time > 0s || o.waits_for_lease || !o.bucket.empty());
}

/// One run of a reader, with the lease of its consumer. A thread renews the lease, so a slow command or a full pipe
/// keeps it, and a frozen process does not.
class ReaderRun {
 public:
  ReaderRun(const EventsReadOptions& options, EventStore& store) : o_(options), store_(store) {
    if (!takes_lease(o_)) return;
    lease_ = o_.lease.empty() ? to_hex(io::random_bytes(8)) : o_.lease;
    lease_time_ = o_.lease.empty() ? kLeaseOfRun : kLeaseOfScript;
    if (o_.lease_time > 0s) lease_time_ = o_.lease_time;
    // If a renewal fails, the next read or confirmation shows whether that matters.
    renewer_.emplace(lease_time_ / 3, [this] { (void)store_.renew(lease_); });
  }

  /// Takes the lease, and waits for it if necessary.
  Result<> read_first(bool one_batch, const BatchHandler& handle) {
    const Instant until = io::steady_now() + o_.lease_wait;
    for (bool first = true;; first = false) {
      Result<> done = read({o_.after, one_batch, lease_, lease_time_}, handle);
      if (done || done.error().code != store_errors::leased || begun_ || io::steady_now() >= until) return done;
      if (first) fmt::print(stderr, "posthouse: waiting: {}\n", printable(done.error().detail));
      ::poll(nullptr, 0, kLeaseRetryMs);
    }
  }

  /// Requests one batch at a time, so that no connection is open while the command runs.
  Result<> run_commands() {
    EventBatch batch{o_.after};
    bool partial = false;
    const BatchHandler keep = [&](const EventBatch& got) {
      batch = got;
      partial = partial || !got.absent.empty();
      return Result<>();
    };
    PH_TRY(read_first(true, keep));
    while (true) {
      if (batch.events > 0) PH_TRY(run_for_batch(o_, batch));
      if (!batch.position.empty()) PH_TRY(store_.confirm(batch.position, lease_));
      if (std::exchange(batch.events, 0) == 0 || batch.last) return {};
      // A member that was absent may not have this lease yet.
      PH_TRY(read({batch.position, true, lease_, std::exchange(partial, false) ? lease_time_ : Duration{}}, keep));
    }
  }

  /// Returns the exit code. A lease that cannot be released expires.
  int end(const Result<>& outcome) {
    const int code = outcome ? losses_.exit_code() : report_store_error(o_, &store_, outcome.error());
    renewer_.reset();
    if (!lease_.empty() && o_.lease.empty()) (void)store_.release(lease_);
    return code;
  }

 private:
  Result<> read(const EventStore::Read& what, const BatchHandler& handle) {
    return store_.read(what, [&](const EventBatch& batch) {
      begun_ = true;
      losses_.add(batch);
      const bool stop = o_.fail_on_gap && (!batch.gaps.empty() || !batch.damaged.empty());
      const Result<> handled =
          stop ? fail(store_errors::gap, "to accept the loss, run once without --fail-on-gap") : handle(batch);
      if (handled) return;
      const int code = end(handled);
      std::fflush(stdout);
      std::_Exit(code);
    });
  }

  const EventsReadOptions& o_;
  EventStore& store_;
  std::string lease_;
  Duration lease_time_{};
  LossReport losses_;
  bool begun_ = false;
  std::optional<io::RepeatingThread> renewer_;
};

}  // namespace

void LossReport::add(const EventBatch& batch) {
  const auto warn = [](const std::string& text) { fmt::print(stderr, "posthouse: warning: {}\n", printable(text)); };
  for (const EventGap& gap : batch.gaps) warn(consumers::gap_text(gap_of(gap)));
  if (batch.missed_bytes > std::exchange(missed_bytes_, batch.missed_bytes))
    warn(fmt::format("retention has deleted {} bytes of unconfirmed events", batch.missed_bytes));
  if (!batch.damaged.empty())
    fmt::print(stderr, "posthouse: skipped the rest of damaged chunks: {}\n",
               admin::json_text(boost::json::value_from(batch.damaged)));
  if (!batch.absent.empty() && batch.absent != std::exchange(absent_, batch.absent))
    warn("the events of absent members are left out: " + join_texts(batch.absent));
  incomplete_ = incomplete_ || !batch.damaged.empty() || !batch.absent.empty();
}

int LossReport::exit_code() const {
  return incomplete_ ? kFailed : kDone;
}

int report_store_error(const EventsReadOptions& o, const EventStore* store, const Error& error) {
  if (error.code == kBatchFailed) return report_error(kFailed, error);
  if (!store || !store->print_refusal()) report_failure(o, error);
  if (error.code == store_errors::invalid) return kInvalid;
  if (error.code == store_errors::gap) return kGap;
  return error.code == store_errors::leased || error.code == store_errors::lease_lost ? kLeased : kFailed;
}

int for_each_batch(const EventsReadOptions& o, EventStore& store, const BatchHandler& handle) {
  ReaderRun run(o, store);
  return run.end(run.read_first(false, handle));
}

int read_events(const EventsReadOptions& o) {
  const auto store = open_store(o);
  if (!store) return report_store_error(o, nullptr, store.error());
  if (o.command.empty()) return for_each_batch(o, **store, [&o](const EventBatch& b) { return print_batch(o, b); });
  ReaderRun run(o, **store);
  return run.end(run.run_commands());
}

int confirm_events(const EventsReadOptions& o, const std::string& position) {
  const auto store = open_store(o);
  if (!store) return report_store_error(o, nullptr, store.error());
  const auto stored = (*store)->confirm(position, o.lease);
  if (!stored) return report_store_error(o, store->get(), stored.error());
  if (o.json) print_json(admin::json_text(boost::json::object{{"position", *stored}}));
  return kDone;
}

int release_lease(const EventsReadOptions& o) {
  const auto store = open_store(o);
  const Result<> released = store ? (*store)->release(o.lease) : std::unexpected(store.error());
  if (!released) return report_store_error(o, nullptr, released.error());
  if (o.json) print_json("{}");
  return kDone;
}

}  // namespace ph::cli

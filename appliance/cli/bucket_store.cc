#include "cli/bucket_store.h"

#include <fmt/core.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <utility>

#include "base/name.h"
#include "base/printable.h"
#include "codec/event/block.h"
#include "host/bucket/category_reader.h"
#include "host/bucket/consumer_record.h"
#include "host/revisions/running_node.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "port/files.h"
#include "service/consumers/request.h"

namespace ph::cli {
namespace {

constexpr auto kBucketPollMax = 5s;  // each listing has a price

/// Gives an error the code that decides about the exit code.
template <class T>
Result<T> with_store_code(Result<T> result) {
  if (result) return result;
  ErrorCode& code = result.error().code;
  if (code == bucket::kBadPosition) code = store_errors::invalid;
  if (code == bucket::consumer_errors::leased) code = store_errors::leased;
  if (code == bucket::consumer_errors::lease_lost) code = store_errors::lease_lost;
  return result;
}

Result<WallTime> time_option(const std::string& name, const std::string& text, WallTime fallback) {
  if (text.empty()) return fallback;
  auto time = consumers::parse_time_or_age(name, text, io::wall_now());
  if (!time) time.error().code = store_errors::invalid;
  return time;
}

EventGap event_gap(const bucket::CategoryReader::Gap& gap) {
  bucket::ObjectName read = gap.last;
  read.sequence = gap.after;
  return {gap.after > 0 ? read.text() : "the last read object", gap.last.text(), gap.certain ? read.node() : "",
          gap.certain};
}

class BucketStore final : public EventStore {
 public:
  BucketStore(const EventsReadOptions& options, bucket::CategoryReader::Range range,
              std::unique_ptr<bucket::Session> objects, std::unique_ptr<bucket::Session> consumer)
      : options_(options),
        range_(range),
        session_(std::move(objects)),
        scope_(session_->path_of(bucket::category_folder(options.category))),
        consumer_(std::move(consumer), options.category, options.consumer) {}

  Result<> read(const Read& what, const Take& take) override {
    PH_TRY(with_store_code(seek(what)));
    for (auto pause = 0s;;) {
      PH_ASSIGN(const bool more, next_batch());
      if (in_doubt_.exchange(false)) PH_TRY(with_store_code(consumer_.take(what.lease, {})));
      batch_.last = !more && (!options_.follow || ending_);
      if (more || batch_.last) take(batch_);
      if (batch_.last || (what.one_batch && batch_.events > 0)) return {};
      pause = more ? 0s : std::min(pause + 1s, kBucketPollMax);
      if (more) continue;
      // Without events, no write would notice that the reader of the output has gone.
      if (pollfd output{STDOUT_FILENO, 0, 0}; ::poll(&output, 1, static_cast<int>(pause / 1ms)) > 0)
        return fail(port::file_errors::failed, "standard output is closed");
      PH_TRY(reader_->begin_round());
      ending_ = session_->server_time() > range_.until;
    }
  }

  Result<std::string> confirm(const std::string& text, const std::string& lease) override {
    if (text.empty()) return fail(store_errors::invalid, "the position is empty");
    PH_ASSIGN(const auto position, text == "end" ? end() : with_store_code(bucket::Position::parse(text, scope_)));
    return with_store_code(consumer_.confirm(position, lease, text == "end"));
  }
  Result<> renew(const std::string& lease) override {
    const Result<> renewed = consumer_.renew(lease);
    if (!renewed) in_doubt_ = true;
    return with_store_code(renewed);
  }
  Result<> release(const std::string& lease) override { return consumer_.release(lease); }

 private:
  Result<> seek(const Read& what) {
    PH_ASSIGN(bucket::Position from, bucket::Position::parse(what.after, scope_));
    if (!options_.consumer.empty()) {
      const bool waited = std::exchange(waiting_, true);
      PH_ASSIGN(const std::string text, consumer_.take(what.lease, what.lease_time));
      waiting_ = false;
      PH_ASSIGN(bucket::Position confirmed, bucket::Position::parse(text, scope_));
      if (what.after.empty()) from = confirmed;
      confirmed.merge(from);
      if (waited && confirmed != from)
        return fail(store_errors::lease_lost,
                    "another run has confirmed events while this one waited, so --after is outdated");
    }
    if (reader_ && reader_->position() == from) return {};  // --exec continues its round
    const bool from_oldest = from == bucket::Position();
    PH_TRY(reader_.emplace(*session_, options_.category, std::move(from), range_).begin_round());
    if (const std::string& folder = reader_->denied_folder(); !folder.empty())
      fmt::print(stderr, "posthouse: warning: {} may not be listed, so objects with layout = \"sql\" are left out\n",
                 printable(folder));
    return from_oldest ? begin_at_oldest(what.lease) : Result<>();
  }

  /// A new consumer stores its beginning, so that deletions before its first confirmation are a gap.
  Result<> begin_at_oldest(const std::string& lease) {
    if (reader_->found_nothing()) fmt::print(stderr, "posthouse: note: {} has no stored events\n", printable(scope_));
    if (options_.consumer.empty()) return {};
    PH_TRY(reader_->place());
    PH_TRY(consumer_.confirm(reader_->position(), lease, false));
    return {};
  }

  /// Returns false at the end of a round.
  Result<bool> next_batch() {
    PH_ASSIGN(const auto step, reader_->next(batch_.lines));
    batch_.position = reader_->position().text(scope_);
    batch_.events = count_newlines(batch_.lines);
    batch_.gaps.clear();
    batch_.damaged.clear();
    if (!step) return false;
    std::ranges::transform(step->gaps, std::back_inserter(batch_.gaps), event_gap);
    if (!step->damaged.empty()) batch_.damaged.push_back(step->damaged);
    if (!step->archived.empty())
      fmt::print(stderr, "posthouse: warning: {} is archived, and is a gap unless you restore it\n",
                 printable(step->archived));
    return true;
  }

  Result<bucket::Position> end() {
    bucket::CategoryReader reader(*session_, options_.category, {}, {.since = WallTime(std::chrono::years(999))});
    std::string none;
    PH_TRY(reader.begin_round());
    PH_TRY(reader.next(none));
    return reader.position();
  }

  const EventsReadOptions& options_;
  const bucket::CategoryReader::Range range_;
  const std::unique_ptr<bucket::Session> session_;
  const std::string scope_;
  bucket::ConsumerRecord consumer_;  // with a session of its own, so that a download delays no renewal
  std::optional<bucket::CategoryReader> reader_;
  EventBatch batch_;
  std::atomic<bool> in_doubt_ = false;  // a renewal has failed, so another run may have the lease
  bool waiting_ = false;                // for the lease
  bool ending_ = false;                 // this round began after --until
};

}  // namespace

Result<BucketSettings> bucket_settings(const EventsReadOptions& o) {
  if (!o.consumer.empty() && !is_name(o.consumer))
    return fail(store_errors::invalid, "the name of a consumer must be " + std::string(kNameRule));
  const std::string path = o.config.empty() ? default_config() : o.config;
  const auto text = io::read_config_text(path);
  if (!text) return fail(store_errors::invalid, text.error().detail);
  const auto all = host::settings_in(*text);
  if (!all) {
    std::fputs(settings::parse(*text, io::host_name()).to_string(path).c_str(), stderr);
    return fail(store_errors::invalid, path + " has errors");
  }
  const auto upstream = std::ranges::find(all->upstreams, o.bucket, &settings::Upstream::name);
  if (upstream == all->upstreams.end() || upstream->protocol != settings::Protocol::s3)
    return fail(store_errors::invalid,
                "--bucket: " + path + " has no upstream " + o.bucket + " with protocol = \"s3\"");
  return BucketSettings{*all, *upstream};
}

Result<std::unique_ptr<EventStore>> open_bucket_store(const EventsReadOptions& o) {
  if (const std::string_view fault = event::category_fault(o.category); !fault.empty())
    return fail(store_errors::invalid, std::string(fault));
  if (!o.consumer.empty() && !(o.since + o.until).empty())
    return fail(store_errors::invalid, "--since and --until do not apply to a named consumer");
  bucket::CategoryReader::Range range;
  PH_ASSIGN(range.since, time_option("--since", o.since, range.since));
  PH_ASSIGN(range.until, time_option("--until", o.until, range.until));
  range.since = std::chrono::floor<std::chrono::seconds>(range.since);  // as the times of objects at AWS
  PH_ASSIGN(const BucketSettings settings, bucket_settings(o));
  PH_ASSIGN(auto objects, bucket::Session::open(settings.upstream));
  PH_ASSIGN(auto consumer, bucket::Session::open(settings.upstream));
  return std::make_unique<BucketStore>(o, range, std::move(objects), std::move(consumer));
}

}  // namespace ph::cli

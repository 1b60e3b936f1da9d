#include "host/fleet/planned_update.h"

#include <algorithm>

#include "base/log.h"
#include "core/fleet/messages.h"
#include "host/fleet/request_line.h"
#include "host/update/install.h"
#include "host/update/reuse.h"
#include "host/update/version.h"

namespace ph::host {
namespace {

constexpr ErrorCode kHeldBack{"fleet.held_back"};

/// Reads ranges of the update file, one after the other.
class PieceReader {
 public:
  PieceReader(const FetchPiece& fetch, std::vector<update::Range> ranges, bool small)
      : fetch_(fetch), ranges_(std::move(ranges)), small_(small) {}

  Result<size_t> operator()(std::span<char> into) {
    if (next_ == ranges_.size()) return 0UL;
    update::Range& range = ranges_[next_];
    // A piece of a small update ends with its chunk, so a gateway that resumes asks a relay for the same pieces.
    if (piece_.empty()) {
      PH_ASSIGN(piece_, fetch_(range.offset, small_ ? std::min(into.size(), fleet::kUpdatePiece) : 0));
      piece_.resize(std::min<uint64_t>(piece_.size(), range.bytes));
    }
    const size_t size = piece_.copy(into.data(), into.size());
    piece_.erase(0, size);
    range = {range.offset + size, range.bytes - size};
    if (range.bytes == 0) ++next_;
    return size;
  }

 private:
  const FetchPiece& fetch_;
  std::vector<update::Range> ranges_;
  bool small_;
  size_t next_ = 0;
  std::string piece_;  // the beginning of ranges_[next_]
};

std::unexpected<Error> install_failure(const Error& error) {
  namespace errors = update::install_errors;
  if (error.code == update::file_errors::truncated) return fail(errors::damaged, error.detail);
  constexpr ErrorCode kPassing[] = {kNoManager, errors::damaged, errors::busy, errors::not_blessed};
  return std::ranges::count(kPassing, error.code) > 0 ? std::unexpected(error)
                                                      : fail(fleet::kBadPlan, error.to_string());
}

/// Continues the installation with the blocks of `base`. Unless `completes`, it ends before the last chunk.
Result<> install_from(const update::Base& base, const update::Machine& machine, const update::UpdateHeader& header,
                      const FetchPiece& fetch, bool completes) {
  PH_ASSIGN(const update::Plan place, update::plan_update(machine, header, {}));
  uint64_t left = header.manifest.payload_bytes() - place.resume_bytes;
  if (!completes && left == 0) return {};
  update::Copies copies = update::find_copies(header.manifest, base, place.resume_bytes);
  const PieceReader missing(fetch, update::missing_ranges(header, copies, place.resume_bytes), !copies.empty());
  const update::ReadBytes payload = update::assemble(std::move(copies), base, place.resume_bytes, missing);
  const auto read = [&](std::span<char> into) -> Result<size_t> {
    if (!completes && into.size() >= left) return fail(kHeldBack);
    PH_ASSIGN(const size_t size, payload(into));
    left -= size;
    return size;
  };
  const auto installed = update::install_update(machine, header, {}, place.resume_bytes, read, [](std::string_view) {});
  return installed || installed.error().code == kHeldBack ? Result<>() : installed;
}

Result<> install_planned(const update::Machine& machine, const update::UpdateHeader& header, const FetchPiece& fetch,
                         bool completes) {
  Result<> installed = install_from(update::running_base(machine), machine, header, fetch, completes);
  if (!installed && installed.error().code == update::install_errors::damaged) {
    log_warn("update_continues_whole", {{"error", installed.error().detail}});
    installed = install_from({}, machine, header, fetch, completes);
  }
  return installed ? installed : install_failure(installed.error());
}

}  // namespace

Result<std::optional<fleet::PlanUpdate>> next_update(const fleet::Plan& plan, const update::Machine& machine) {
  using update::compare_versions;
  std::optional<fleet::PlanUpdate> best;
  std::string obstacle;
  if (!plan.updates.empty() &&
      std::ranges::count(plan.updates, machine.architecture, &fleet::PlanUpdate::architecture) == 0)
    obstacle = "the plan has no update for " + machine.architecture;
  for (const fleet::PlanUpdate& each : plan.updates) {
    if (each.architecture != machine.architecture || compare_versions(each.version, machine.version) <= 0) continue;
    if (compare_versions(machine.version, each.readable_from) < 0)
      obstacle = "version " + each.version + " needs version " + each.readable_from + " first; add it to `updates`";
    else if (!best || compare_versions(each.version, best->version) > 0)
      best = each;
  }
  if (!best && !obstacle.empty()) return fail(fleet::kBadPlan, obstacle);
  return best;
}

Result<> UpdateDownload::load_header(const fleet::PlanUpdate& planned, const FetchPiece& fetch) {
  if (!header_.bytes.empty() && update::sha256(header_.bytes) == planned.digest) return {};
  auto header = update::read_header(PieceReader(fetch, {{0, UINT64_MAX}}, false));
  if (!header && header.error().code == kNoManager) return std::unexpected(header.error());
  if (!header || update::sha256(header->bytes) != planned.digest)
    return fail(update::install_errors::damaged, "the manager has sent another update than the plan names");
  header_ = std::move(*header);
  return {};
}

Result<std::string> UpdateDownload::stage(const update::Machine& machine, const fleet::PlanUpdate& planned,
                                          const FetchPiece& fetch) {
  PH_TRY(load_header(planned, fetch));
  PH_TRY(install_planned(machine, header_, fetch, false));
  return header_.manifest.root_hash;
}

Result<> UpdateDownload::activate(const update::Machine& machine, const fleet::PlanUpdate& planned,
                                  const FetchPiece& fetch) {
  PH_TRY(load_header(planned, fetch));
  return install_planned(machine, header_, fetch, true);
}

}  // namespace ph::host

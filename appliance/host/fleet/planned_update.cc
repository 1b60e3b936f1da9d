#include "host/fleet/planned_update.h"

#include <algorithm>

#include "host/fleet/request_line.h"
#include "host/update/install.h"
#include "host/update/version.h"

namespace ph::host {
namespace {

constexpr ErrorCode kHeldBack{"fleet.held_back"};

class PieceReader {
 public:
  explicit PieceReader(const FetchPiece& fetch) : fetch_(fetch) {}

  Result<size_t> operator()(std::span<char> into) {
    if (offset_ + into.size() >= held_end_) return fail(kHeldBack);
    if (piece_.empty()) {
      PH_ASSIGN(piece_, fetch_(offset_));
    }
    const size_t size = piece_.copy(into.data(), into.size());
    skip(size);
    return size;
  }
  void skip(uint64_t bytes) {
    piece_.erase(0, bytes);
    offset_ += bytes;
  }
  /// Refuses the read that would reach this offset.
  void hold_back(uint64_t end) { held_end_ = end; }

 private:
  const FetchPiece& fetch_;
  std::string piece_;  // begins at offset_
  uint64_t offset_ = 0;
  uint64_t held_end_ = UINT64_MAX;
};

std::unexpected<Error> install_failure(const Error& error) {
  namespace errors = update::install_errors;
  if (error.code == update::file_errors::truncated) return fail(errors::damaged, error.detail);
  constexpr ErrorCode kPassing[] = {kNoManager, errors::damaged, errors::busy, errors::not_blessed};
  return std::ranges::count(kPassing, error.code) > 0 ? std::unexpected(error)
                                                      : fail(fleet::kBadPlan, error.to_string());
}

Result<std::string> install_planned(const update::Machine& machine, const fleet::PlanUpdate& planned,
                                    const FetchPiece& fetch, bool whole) {
  PieceReader reader(fetch);
  const auto header = update::read_header(std::ref(reader));
  if (!header && header.error().code == kNoManager) return std::unexpected(header.error());
  if (!header || update::sha256(header->bytes) != planned.digest)
    return fail(update::install_errors::damaged, "the manager has sent another update than the plan names");
  const auto place = update::plan_update(machine, *header, {});
  if (!place) return install_failure(place.error());
  const update::Manifest& manifest = header->manifest;
  if (!whole && place->resume_bytes == manifest.payload_bytes()) return manifest.root_hash;
  if (!whole) reader.hold_back(header->bytes.size() + manifest.payload_bytes());
  reader.skip(place->resume_bytes);
  const auto installed =
      update::install_update(machine, *header, {}, place->resume_bytes, std::ref(reader), [](std::string_view) {});
  if (!installed && installed.error().code != kHeldBack) return install_failure(installed.error());
  return manifest.root_hash;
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

Result<std::string> stage_update(const update::Machine& machine, const fleet::PlanUpdate& planned,
                                 const FetchPiece& fetch) {
  return install_planned(machine, planned, fetch, false);
}

Result<> activate_update(const update::Machine& machine, const fleet::PlanUpdate& planned, const FetchPiece& fetch) {
  PH_TRY(install_planned(machine, planned, fetch, true));
  return {};
}

}  // namespace ph::host

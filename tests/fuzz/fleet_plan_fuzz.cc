// Any bytes as a plan, a bundle, a report, or one of the operator's files: they are refused, or their result can be
// used.

#include "core/fleet/action.h"
#include "core/fleet/clock_offset.h"
#include "core/fleet/course.h"
#include "core/fleet/devices.h"
#include "core/fleet/line_diff.h"
#include "core/fleet/receipts.h"
#include "core/fleet/value_table.h"
#include "core/settings/fleet_groups.h"
#include "core/settings/fleet_template.h"
#include "core/settings/tree.h"

namespace fleet = ph::fleet;
namespace peer = ph::peer;
namespace settings = ph::settings;
using ph::ByteView;

namespace {

void check_messages(ByteView bytes) {
  if (const auto plan = fleet::accept_plan(bytes, [](ByteView, ByteView) { return true; }, "shop-1", 1))
    PH_ASSERT(plan->name == "shop-1" && plan->serial > 1 && bytes.size() <= fleet::kPlanMax,
              "a plan is for its gateway");
  if (const auto bundle = fleet::read_bundle(bytes))
    for (const fleet::GroupBundle& group : bundle->groups)
      PH_ASSERT(fleet::Rollout::begin(group.serial, group.rules, 100, 50).totals().places <= 100,
                "no wave exceeds its group");
  (void)peer::unpack<fleet::CertificateRequest>(bytes);
  (void)peer::unpack<fleet::CertificateAnswer>(bytes);
  (void)peer::unpack<fleet::TimeProof>(bytes);
  if (const auto request = peer::unpack<fleet::StandingRequest>(bytes))
    (void)fleet::clock_offset_text(fleet::clock_offset(request->clock, request->certificate_end));
  fleet::ReceiptList kept;
  kept.merge(peer::unpack<fleet::ReceiptList>(bytes).value_or(kept).all, fleet::ReceiptList::kAtMember);
  PH_ASSERT(peer::pack(kept).size() <= ph::link::Ask::kBodyMax, "the receipts of a member fit into a request");
  (void)peer::unpack<fleet::Standing>(bytes);
  fleet::Course course{.desired = peer::unpack<fleet::Desired>(bytes).value_or(fleet::Desired{}),
                       .reported = peer::unpack<fleet::Reported>(bytes)};
  const auto progress = peer::unpack<fleet::Progress>(bytes).value_or(fleet::Progress{});
  const fleet::Orders orders = course.answer(progress, 0);
  PH_ASSERT(orders.plan.empty() || orders.serial > progress.serial, "a gateway gets no older plan");
  (void)course.differences({});
  (void)peer::unpack<fleet::Orders>(bytes);
  (void)peer::unpack<fleet::PieceRequest>(bytes);
}

void check_actions(ByteView bytes) {
  if (const auto action =
          fleet::accept_action(bytes, [](ByteView, ByteView) { return false; }, "shop-1", {"diagnose", "actions"}))
    PH_ASSERT(action->gateway == "shop-1" && is_diagnostic(action->kind), "no change runs without a signature");
  (void)peer::unpack<fleet::ActionReport>(bytes);
  (void)peer::unpack<fleet::ActionOffer>(bytes);
  (void)peer::unpack<fleet::UsedSerials>(bytes);
}

void check_devices(ByteView bytes) {
  if (const auto devices = peer::unpack<fleet::SignedDevices>(bytes))
    PH_ASSERT(!fleet::read_devices(*devices, [](ByteView, ByteView) { return false; }), "a device needs a signature");
  const auto report = peer::unpack<fleet::DeviceReport>(bytes);
  if (!report || !report->is_valid()) return;
  fleet::DeviceRevocation sum{"device"};
  for (const fleet::DeviceStatus& each : report->devices) {
    sum.merge(each.revocation);
    PH_ASSERT(sum.is_valid() && sum.ends(each.revocation.through, {}), "a revocation only grows, within its bounds");
  }
}

/// Each byte is the report of one of eight gateways, or an act of the manager.
void check_reports(ByteView bytes) {
  using fleet::Phase;
  auto rollout = fleet::Rollout::begin(1, {{{1, false}, {25, true}}, {1, false}, 2, 1000}, 8, 8);
  std::array<fleet::Place, 8> places;
  for (const unsigned char byte : bytes.substr(0, 256)) {
    fleet::Place& place = places[byte % 8];
    const auto phase = static_cast<Phase>(byte / 16);
    const bool running = rollout.state == fleet::Rollout::State::running;
    if (phase > Phase::lost)
      rollout.resume();
    else if (phase != Phase::lost && phase != Phase::absent)
      PH_ASSERT(!rollout.report("gw", place, {1, phase}, 0) || running, "a stopped rollout releases nothing");
    else if (is_under_way(place.phase))
      rollout.give_up("gw", place, phase == Phase::lost);
    PH_ASSERT(rollout.totals().under_way == std::ranges::count_if(places, fleet::is_under_way, &fleet::Place::phase) &&
                  rollout.totals().failed == std::ranges::count_if(places, fleet::is_failure, &fleet::Place::phase),
              "the counts are those of the places");
  }
}

void check_files(ByteView text) {
  PH_ASSERT(fleet::line_diff(text, text.substr(text.size() / 2)).size() <= fleet::kDiffLinesMax, "a diff is bounded");
  settings::Diagnostics ignored;
  (void)settings::read_fleet_groups(text, ignored);
  settings::Value tree = settings::read_template(text, ignored);
  settings::fill_values(tree, {{"site", "${value.site}"}}, ignored);
  settings::add_local_keys(tree, settings::read_tree("[node]\nname = 'shop-1'\n"), {"system"}, ignored);
  const auto rows = fleet::read_value_table(text);
  if (!rows) return;
  const std::string& value = rows->front().values.back().text;
  tree = settings::read_tree("[node]\nsite = '${value.site}'\n");
  settings::fill_values(tree, {{"site", value}}, ignored);
  tree = settings::read_tree(settings::write_tree(tree));
  PH_ASSERT(tree.entries.size() == 1 && tree.entries[0].value.entries.size() == 1 &&
                tree.entries[0].value.entries[0].value.text == value,
            "a value stays text");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const ByteView bytes(reinterpret_cast<const char*>(data), size);
  check_messages(bytes);
  check_actions(bytes);
  check_devices(bytes);
  check_reports(bytes);
  check_files(bytes);
  return 0;
}

#include "service/fleet/rollout_api.h"

#include <charconv>

#include "base/base64.h"
#include "base/join.h"
#include "base/mask.h"
#include "codec/json/read.h"
#include "core/fleet/certificate_names.h"
#include "service/admin/columns.h"
#include "service/admin/list_page.h"
#include "service/fleet/api_parts.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/rollout_changes.h"
#include "service/fleet/rollout_diff.h"
#include "service/fleet/rollout_preview.h"

namespace ph::fleet {
namespace {

namespace json = boost::json;
using admin::Column;

constexpr Duration kRecentContact = 24h;
constexpr const char* kNoManager = "this node has no table [fleet.manager]; see `posthouse fleet setup`";

constexpr Column<Wave> kWaveColumns[] = {
    {"places", "integer", "", PH_VALUE(std::max(row.places, row.under_way + row.done + row.failed))},
    {"under_way", "integer", "", PH_VALUE(row.under_way)},
    {"done", "integer", "", PH_VALUE(row.done)},
    {"failed", "integer", "", PH_VALUE(row.failed)},
};

struct ShownRollout {
  const std::string& group;
  const Rollout& of;
  Wave all = of.totals();
};

constexpr Column<ShownRollout> kRolloutColumns[] = {
    {"group", "string", "", PH_VALUE(row.group)},
    {"serial", "integer", "", PH_VALUE(row.of.serial)},
    {"signed_at", "string", "", PH_VALUE(time_text(row.of.serial))},
    {"state", "string", R"("running", "paused", "stopped" or "finished".)", PH_VALUE(row.of.state_name())},
    {"reason", "string", "The failure that has stopped it.", PH_VALUE(row.of.reason)},
    {"gateways", "integer", "", PH_VALUE(row.of.gateways)},
    {"pending", "integer", "Gateways without a place.",
     PH_VALUE(row.of.gateways - row.all.under_way - row.all.done - row.all.failed - row.of.edited)},
    {"under_way", "integer", "", PH_VALUE(row.all.under_way)},
    {"done", "integer", "", PH_VALUE(row.all.done)},
    {"failed", "integer", "", PH_VALUE(row.all.failed)},
    {"edited", "integer", "Gateways that keep a local change.", PH_VALUE(row.of.edited)},
    {"unchanged", "integer", "Those of `done` that had the content before.",
     PH_VALUE(std::min(row.of.unchanged, row.all.done))},
    {"completed", "boolean", "Whether each gateway with a recent contact has had a result.",
     PH_VALUE(row.of.completed)},
    {"rollback", "boolean", "Whether it rolls back to the last good plans.", PH_VALUE(row.of.rollback)},
    {"wave", "integer", "The last open wave, from 1.", PH_VALUE(row.of.wave + 1)},
    {"waves", "array", "", PH_NESTED(kWaveColumns, row.of.waves)},
};

json::array rollout_rows(const table::TableStore& tables) {
  json::array rows;
  for_each_row<Rollout>(tables, kRolloutPrefix, [&](const std::string& group, const Rollout& rollout) {
    if (rollout.state != Rollout::State::withdrawn) rows.push_back(row_json(kRolloutColumns, {group, rollout}));
  });
  return rows;
}

constexpr Column<table::TableStore> kAllRolloutsColumns[] = {
    {"data", "array", "All rollouts.", PH_VALUE(rollout_rows(row)), [] { return fields_of(kRolloutColumns); }},
};

table::Done respond_with_rollouts(const http::ExchangePtr& exchange, const char* event, const std::string& about,
                                  const table::TableStore& tables) {
  return logged_change(exchange, event, about, [&tables] { return row_json(kAllRolloutsColumns, tables); });
}

/// Returns the rank of a phase in a list: failures first.
int urgency_of(Phase phase) {
  if (is_failure(phase)) return 0;
  return phase == Phase::edited ? 1 : is_under_way(phase) ? 2 : phase == Phase::done ? 4 : 3;
}

/// Returns why a gateway has no place, as far as the manager can see it. `row` is null for an unknown gateway.
std::string pending_cause(const Rollout& rollout, const Course& course, const Row* row, Instant now) {
  if (!row) return "no gateway with this name has connected";
  if (row->record.revoked) return "its key is revoked; replace it, or remove it from the group";
  if (!row->record.differences.empty() && row->record.differences.front().kind == "plan_unknown")
    return row->record.differences.front().text;
  if (course.awaits_secrets()) return "its secrets are not encrypted for its key; run `fleet keys`, and sign again";
  if (rollout.state != Rollout::State::running) return "the rollout is " + std::string(rollout.state_name());
  if (row->state(now) != State::online) return "it is not online";
  if (rollout.totals().under_way > 0) return "";
  return "it has not asked yet; if that lasts, check fleet.allow and the fleet agent";
}

/// The phase `done` is final, so the detail shows a later difference.
std::string place_detail(const Place& place, const Row* row) {
  if (place.phase != Phase::done || !row || !row->record.differs()) return place.detail;
  return (place.detail.empty() ? "" : place.detail + "; ") + "differs: " + row->record.differences.front().text;
}

/// Responds with an error if the group has none.
std::optional<Rollout> requested_rollout(const http::ExchangePtr& exchange, const table::TableStore& tables) {
  const std::string& group = exchange->parameter("group");
  auto rollout = decode_row<Rollout>(tables.find(kRolloutPrefix + group));
  if (rollout && rollout->state != Rollout::State::withdrawn) return rollout;
  exchange->respond(404, admin::error_json("NOT_FOUND", "a rollout of group " + group + " does not exist"));
  return std::nullopt;
}

void show_diff(const http::ExchangePtr& exchange, const table::TableStore& tables) {
  if (const auto rollout = requested_rollout(exchange, tables))
    exchange->respond(200, admin::json_text(diff_json(tables, exchange->parameter("group"), *rollout)));
}

/// Returns a gateway of the group whose plan is newer than all that the manager has, or an empty text.
std::string member_ahead(const table::TableStore& tables, const std::string& group) {
  std::string out;
  for_each_member(tables, group, [&](const Course& course) {
    if (out.empty() && std::ranges::count(course.differences({}), "plan_unknown", &Difference::kind) > 0)
      out = course.name;
  });
  return out;
}

constexpr Column<GroupBundle> kGoodPlansColumns[] = {
    {"good_plans", "string", "", PH_VALUE(security::base64_encode(peer::pack(row)))}};

void send_good_plans(const http::ExchangePtr& exchange, const table::TableStore& tables) {
  const auto rollout = requested_rollout(exchange, tables);
  if (!rollout) return;
  if (const std::string ahead = member_ahead(tables, exchange->parameter("group")); !ahead.empty())
    return admin::refuse_request(exchange,
                                 ahead +
                                     " has a plan that this manager lacks, as after a restore, so a rollback "
                                     "could remove newer redaction rules; sign and apply the template that you want");
  const GroupBundle good = last_good_plans(tables, exchange->parameter("group"), *rollout);
  if (good.plans.empty())
    return exchange->respond(404,
                             admin::error_json("NOT_FOUND", "no gateway of group " + good.group +
                                                                " has an earlier good configuration; sign a corrected "
                                                                "template, with --move-queued if it removes a target"));
  exchange->respond(200, row_text(kGoodPlansColumns, good));
}

struct ShownPlace {
  const std::string& name;
  const Place& of;
  std::string detail;
};

constexpr Column<ShownPlace> kPlaceColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"phase", "string", "", PH_VALUE(name_of(row.of.phase))},
    {"failed", "boolean", "", PH_VALUE(is_failure(row.of.phase))},
    {"wave", "integer?", "", PH_VALUE_IF(row.of.phase != Phase::pending, row.of.wave + 1)},
    {"reported_at", "string?", "", PH_VALUE_IF(row.of.phase != Phase::pending, time_text(row.of.heard))},
    {"detail", "string", "The cause of a failure or delay.", PH_VALUE(row.detail)},
};

void list_places(const http::ExchangePtr& exchange, const RolloutApi& api) {
  const table::TableStore& tables = api.tables;
  const std::string& group = exchange->parameter("group");
  const auto rollout = requested_rollout(exchange, tables);
  if (!rollout) return;
  const std::string mask = search_mask(exchange->query());
  std::multimap<int, json::object> ranked;
  for_each_row<PlanRow>(tables, kPlanPrefix, [&](const std::string& name, const PlanRow& plan) {
    if (plan.group != group || plan.serial != rollout->serial || !mask_matches(mask, name)) return;
    const Place place = place_of(tables, plan, name);
    const Row* const row = api.registry.find(name);
    const std::string detail = place.phase == Phase::pending
                                   ? pending_cause(*rollout, course_of(tables, name), row, api.jobs.loop.now())
                                   : place_detail(place, row);
    ranked.emplace(urgency_of(place.phase), row_json(kPlaceColumns, {name, place, detail}));
  });
  json::array rows;
  for (auto& [rank, row] : ranked) rows.push_back(std::move(row));
  admin::respond_rows(exchange, std::move(rows));
}

/// Finds the mistakes of an operator. Safety does not depend on it, because each gateway verifies its own plan.
Result<Bundle> checked_bundle(const std::string& body, const std::vector<std::string>& keys, const port::Crypto& crypto,
                              const UpdateFiles& updates) {
  const json::value parsed = parse_json(body);
  const std::string text = parsed.is_object() ? text_field(parsed.get_object(), "plans") : "";
  PH_ASSIGN(Bundle bundle, read_bundle(security::base64_decode(text).value_or("")));
  for (const GroupBundle& group : bundle.groups) {
    PH_ASSIGN(const Plan plan, read_plan(group.plans.front()));
    if (!keys.empty() && !accept_plan(group.plans.front(), plan_verifier(crypto, keys), plan.name, 0))
      return fail(kBadPlan, "no key in fleet.keys of this manager has signed the plans");
    PH_TRY(verify_listed_names(group, plan_verifier(crypto, keys)));  // the manager itself acts on them
    for (const PlanUpdate& update : plan.updates)
      if (updates.size(update.digest) == 0)
        return fail(kBadPlan, "this manager lacks the update to " + update.version + " for " + update.architecture +
                                  "; run `posthouse fleet upload` first");
  }
  return bundle;
}

/// Calls `use` later with the plans of the request, or refuses it.
template <class Use>
void with_bundle(const http::ExchangePtr& exchange, const RolloutApi& api, Use use) {
  if (!api.settings().manager) return admin::refuse_request(exchange, kNoManager);
  const auto check = [body = exchange->body(), keys = api.settings().keys, &crypto = api.crypto,
                      updates = api.updates()] { return checked_bundle(body, keys, crypto, updates); };
  api.jobs.run("operator", check, [exchange, use = std::move(use)](Result<Bundle> bundle) {
    bundle ? use(std::move(*bundle)) : admin::refuse_request(exchange, bundle.error().detail);
  });
}

void preview_bundle(const http::ExchangePtr& exchange, const RolloutApi& api) {
  with_bundle(exchange, api, [exchange, api](const Bundle& bundle) {
    exchange->respond(200, admin::json_text(preview_json(api, bundle)));
  });
}

struct GatewayCertificate {
  std::string name;
  std::string certificate;
};

constexpr Column<GatewayCertificate> kGatewayCertificateColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"certificate", "string", "PEM.", PH_VALUE(row.certificate)},
};

constexpr Column<std::vector<GatewayCertificate>> kGatewayKeysColumns[] = {
    {"gateways", "array", "Without revoked ones.", PH_NESTED(kGatewayCertificateColumns, row)}};

void send_gateway_keys(const http::ExchangePtr& exchange, const RolloutApi& api) {
  std::vector<GatewayCertificate> all;
  for_each_row<Enrolment>(api.tables, kEnrolmentPrefix, [&](const std::string& name, const Enrolment& enrolment) {
    if (!enrolment.certificate.empty() && !api.tables.find(kRevokedPrefix + enrolment.key))
      all.push_back({name, enrolment.certificate});
  });
  exchange->respond(200, row_text(kGatewayKeysColumns, all));
}

void apply_bundle(const http::ExchangePtr& exchange, const RolloutApi& api) {
  with_bundle(exchange, api, [exchange, api](Bundle bundle) {
    if (bundle.dry_run) return admin::refuse_request(exchange, "the plans were signed with --dry-run");
    if (const std::string* const force = exchange->query().find("force"); force && *force == "true") bundle.base = {};
    // Gateways would refuse all later plans until that time.
    const auto latest = static_cast<uint64_t>(to_unix_ms(api.jobs.loop.wall_now() + 1h));
    std::vector<std::string> groups;
    for (const GroupBundle& group : bundle.groups) {
      if (group.serial > latest)
        return admin::refuse_request(exchange, "the plans were signed in the future; check both clocks");
      groups.push_back(group.group);
    }
    const auto present = [&api](const std::string& name) {
      const Row* const row = api.registry.find(name);
      return row && api.jobs.loop.now() - row->contact < kRecentContact;
    };
    begin_rollouts(api.tables, std::move(bundle), present,
                   respond_with_rollouts(exchange, "rollout_begun", join_texts(groups), api.tables));
  });
}

void upload_piece(const http::ExchangePtr& exchange, const RolloutApi& api) {
  if (!api.settings().manager) return admin::refuse_request(exchange, kNoManager);
  const std::string &digest = exchange->parameter("digest"), &number = exchange->parameter("offset");
  uint64_t offset = 0;
  if (!is_digest(digest) || std::from_chars(number.data(), number.data() + number.size(), offset).ec != std::errc())
    return admin::refuse_request(exchange, "the path needs a digest and an offset");
  const auto write = [updates = api.updates(), digest, offset, bytes = exchange->body()]() -> Result<> {
    PH_TRY(updates.append(digest, offset, bytes));
    return bytes.empty() ? updates.complete(digest) : Result<>();
  };
  api.jobs.run("operator", write, [exchange](const Result<>& written) {
    written ? exchange->respond(204, {})
            : exchange->respond(507, admin::error_json("NOT_STORED", written.error().detail));
  });
}

}  // namespace

Verify plan_verifier(const port::Crypto& crypto, const std::vector<std::string>& keys) {
  return [&crypto, keys](ByteView bytes, ByteView signature) {
    return std::ranges::any_of(keys, [&](const std::string& key) {
      return crypto.verify_ecdsa(port::Hash::sha256, security::base64_decode(key).value_or(""), bytes, signature);
    });
  };
}

void add_rollout_routes(http::Router& router, const RolloutApi& api) {
  using http::ExchangePtr;
  const std::string one = std::string(kRolloutsPath) + "/{group}";
  const admin::Properties all = fields_of(kAllRolloutsColumns);
  router.get(kRolloutsPath, [api](const ExchangePtr& e) { admin::respond_rows(e, rollout_rows(api.tables)); },
             {.summary = "Lists the rollout of each group.",
              .query = admin::rows_query(),
              .response = fields_of(kRolloutColumns),
              .shape = http::Shape::page});
  router.get(one + "/gateways", [api](const ExchangePtr& e) { list_places(e, api); },
             {.summary = "Lists the gateways of a rollout, the failed ones first.",
              .query = admin::rows_query({{"search", "string", "A part of the name, or a pattern."}}),
              .response = fields_of(kPlaceColumns),
              .shape = http::Shape::page});
  router.add({"POST",
              kRolloutsPath,
              http::Role::administrator,
              [api](const ExchangePtr& e) { apply_bundle(e, api); },
              {.summary = "Begins the rollouts in the output of `posthouse fleet sign`.",
               .query = {{"force", "boolean", "Also if their base is outdated."}},
               .body = {{"schema", "integer", ""}, {"plans", "string", ""}},
               .response = all},
              kBundleMax / 2 * 3});
  router.add({"POST",
              kPreviewPath,
              http::Role::administrator,
              [api](const ExchangePtr& e) { preview_bundle(e, api); },
              {.summary = "Shows what the output of `posthouse fleet sign` would change, and changes nothing.",
               .body = {{"schema", "integer", ""}, {"plans", "string", ""}},
               .response = preview_fields()},
              kBundleMax / 2 * 3});
  router.get(kGatewayKeysPath, [api](const ExchangePtr& e) { send_gateway_keys(e, api); },
             {.summary = "Returns the certificates for whose keys `posthouse fleet sign` encrypts secrets.",
              .response = fields_of(kGatewayKeysColumns)});
  router.get(one + "/diff", [api](const ExchangePtr& e) { show_diff(e, api.tables); },
             {.summary = "Compares the plans of a group with its last good ones.", .response = diff_fields()});
  router.add({"GET",
              one + "/good_plans",
              http::Role::administrator,
              [api](const ExchangePtr& e) { send_good_plans(e, api.tables); },
              {.summary = "Returns the input of `posthouse fleet sign --rollback`.",
               .response = fields_of(kGoodPlansColumns)}});
  const auto add_change = [&](const char* method, const char* path, Rollout::State state, const char* event,
                              const char* summary) {
    router.add({method,
                one + path,
                http::Role::administrator,
                [api, state, event](const ExchangePtr& e) {
                  const std::string& group = e->parameter("group");
                  set_rollout_state(api.tables, group, state, respond_with_rollouts(e, event, group, api.tables));
                },
                {.summary = summary, .response = all}});
  };
  add_change("POST", "/pause", Rollout::State::paused, "rollout_paused", "Lets no further gateway apply its plan.");
  add_change("POST", "/resume", Rollout::State::running, "rollout_resumed",
             "Continues a rollout, and tries its failed gateways again.");
  add_change("DELETE", "", Rollout::State::withdrawn, "rollout_withdrawn",
             "Ends the rollout of a group. Gateways keep their state.");
  // For `posthouse fleet upload`, which verifies the chunks. An empty piece completes the file.
  router.add({"PUT",
              std::string(kUpdatesPath) + "/{digest}/{offset}",
              http::Role::administrator,
              [api](const ExchangePtr& e) { upload_piece(e, api); },
              {.listed = false},
              kUploadPieceMax});
}

Result<std::string> places_text(std::string_view document) {
  return admin::table_text<kPlaceColumns>(
      document,
      {{"name", "gateway"}, {"phase", "phase"}, {"wave", "wave"}, {"reported_at", "reported"}, {"detail", "detail"}},
      "no gateways");
}

}  // namespace ph::fleet

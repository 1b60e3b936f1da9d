#include "host/revisions/rollback_check.h"

#include <fmt/core.h>

#include "base/data_level.h"
#include "base/printable.h"
#include "core/settings/parse.h"
#include "host/helper/stopped_node.h"
#include "host/revisions/refusal.h"
#include "host/revisions/running_node.h"
#include "io/api_client.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"
#include "io/data_level_marker.h"
#include "io/level_store.h"
#include "service/admin/access_api.h"
#include "service/admin/error_json.h"

namespace ph::host {
namespace {

constexpr const char* kRollbackPath = "/api/v5/upgrade/obstacles";
constexpr ErrorCode kNotChecked{"upgrade.not_checked"};
constexpr Duration kCheckTimeout = 3min;  // the server gives up earlier

struct RollbackQuestion {
  std::string version;
  std::string configuration;  // with which it starts
  PH_FIELDS(version, configuration)
};

/// Returns packed Obstacles.
Result<std::string> examine(const RollbackQuestion& question, const settings::Settings& present, port::Files& files,
                            port::KeyedStore& store) {
  const auto next = settings::parse(question.configuration, io::host_name()).settings;
  const StoredData data{files, store, present, next ? *next : present};
  PH_ASSIGN(const Obstacles found, find_obstacles(data));
  return peer::pack(found);
}

Result<std::string> examine_node(const RollbackQuestion& question, const settings::Settings& present) {
  auto response = io::ask_api(present.api.socket, {"POST", kRollbackPath, peer::pack(question)}, kCheckTimeout);
  if (response && response->status == 200) return std::move(response->body);
  if (response) return fail(kNotChecked, admin::error_text(response->body));
  if (response.error().code != io::api_errors::unreachable) return std::unexpected(response.error());
  return read_stopped_store(present.node.data_dir, io::kApiResponseMax, [&](port::KeyedStore& store) {
    io::PosixFiles files;
    return examine(question, present, files, store);
  });
}

Result<Obstacles> obstacles_of(const VersionChange& change) {
  auto present = settings_in(change.file);
  if (!present) present = settings_in(change.next_file);
  if (!present) return fail(kNotChecked, "the configuration is invalid, so node.data_dir is unknown");
  const std::string store = io::store_directory(present->node.data_dir);
  PH_ASSIGN(const auto exists, io::PosixFiles().stat(store));
  if (!exists) return Obstacles{};
  PH_ASSIGN(const DataLevel level, io::read_data_level(store));
  if (is_older(change.version, level_name(level)))
    return Obstacles{{{"data_level", present->node.data_dir,
                       fmt::format("its data level is {}, so the node would not start", level_name(level)),
                       "Keep this release, or start the older one with an empty data directory: see \"Rollback after "
                       "finalizing\" in upgrade.md."}}};
  const RollbackQuestion question{change.version, next_configuration(change, features())};
  // With the same configuration no queue ends, so a node that hangs or has a full disk must not prevent the rollback.
  if (question.configuration == change.overlay.over(change.file)) return Obstacles{};
  PH_ASSIGN(const std::string packed, examine_node(question, *present));
  if (auto found = peer::unpack<Obstacles>(packed)) return std::move(*found);
  return fail(kNotChecked, "the answer of the node is malformed");
}

}  // namespace

void add_data_check(const VersionChange& change, HelperAnswer& answer) {
  auto found = obstacles_of(change);
  if (!found)
    found = Obstacles{{{"not_checked", "node.data_dir", "the check has failed: " + found.error().to_string(),
                        "Repair this fault, or stop the node, and repeat the command."}}};
  boost::json::array& rows = answer.document["obstacles"].emplace_array();
  if (found->rows.empty()) return;
  answer.exit = kFailed;
  // These remedies come first: without its filter or its directory, a waiting line would leave unredacted, or never.
  std::string text = fmt::format(
      "this data prevents a rollback to version {}; resolve it before you remove other settings:\n", change.version);
  for (const Obstacle& each : found->rows) {
    const std::string about = printable(each.about), effect = printable(each.effect);
    rows.push_back(boost::json::object{
        {"code", each.code}, {"about", about}, {"effect", effect}, {"remedy", each.remedy}, {"places", each.places}});
    text += fmt::format("  {}{}: {}\n    remedy: {}\n", about,
                        each.places > 1 ? fmt::format(" and {} more", each.places - 1) : "", effect, each.remedy);
  }
  answer.text.insert(0, text);
}

HelperAnswer check_rollback(const std::string& configuration, const std::string& version) {
  const VersionChange change{.version = version,
                             .file = configuration,
                             .next_file = configuration,
                             .overlay = io::read_position(configuration).value_or(config::Position{}).overlay};
  HelperAnswer answer = list_unreadable_features(change, features());
  if (answer.exit != 0)
    answer.text += "    remedy: Stop the producers, run `posthouse flush`, then remove these settings.\n";
  add_data_check(change, answer);
  answer.text +=
      fmt::format("a rollback to version {} is {}\n", version, answer.exit == 0 ? "possible" : "not possible now");
  answer.document.insert({{"schema", 1}, {"version", version}, {"possible", answer.exit == 0}});
  return answer;
}

void add_rollback_route(http::Router& router, RollbackRoute parts) {
  auto handler = [node = std::move(parts)](const http::ExchangePtr& exchange) {
    const auto question = peer::unpack<RollbackQuestion>(exchange->body());
    if (!question) return exchange->respond(http::error_response(400, "BAD_REQUEST", "the body is malformed"));
    const auto packed = std::make_shared<Result<std::string>>();
    const bool queued = node.jobs.run(
        exchange->caller().name,
        [&files = node.files, &store = node.store, present = node.settings(), question, packed] {
          *packed = examine(*question, *present, files, store);
        },
        node.loop,
        [exchange, packed] {
          if (!*packed) return exchange->respond(503, admin::error_json("NOT_CHECKED", packed->error().to_string()));
          exchange->respond({.body = std::move(**packed), .fields = {{"Content-Type", "application/octet-stream"}}});
        });
    if (!queued) exchange->respond(http::too_many_response("BUSY", "other checks are running", 10));
  };
  router.add(
      {"POST", kRollbackPath, http::Role::owner, std::move(handler), {.listed = false}, 2 * settings::kDocumentMax});
}

}  // namespace ph::host

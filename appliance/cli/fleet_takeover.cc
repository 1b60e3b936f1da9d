// The verbs of `posthouse fleet` that make another datacenter the manager: takeover signs, and promote acts on it.
#include <fmt/core.h>

#include <ranges>

#include "base/base64.h"
#include "base/counted.h"
#include "base/join.h"
#include "base/printable.h"
#include "cli/fleet_setup.h"
#include "cli/helper.h"
#include "cli/node_verb.h"
#include "codec/json/read.h"
#include "host/fleet/operator_takeover.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "service/admin/json_text.h"
#include "service/fleet/api.h"

namespace ph::cli {
namespace {

constexpr Duration kPromotionTimeout = 5min;  // the node makes a session for each gateway
constexpr size_t kStrangersShown = 20;

struct TakeoverOptions : NodeOptions {
  host::TakeoverRequest request;
  std::string file = "-";
  bool force = false;
};

int print_takeover(const TakeoverOptions& o) {
  if (is_terminal())
    return report_error(kInvalid, {"cli.bad_input", "the output has the issuer's key; pass it to `ssh admin@" +
                                                        o.request.name + " posthouse fleet promote`"});
  const auto promotion = host::sign_takeover(o.request, io::wall_now());
  if (!promotion) return report_error(kInvalid, promotion.error());
  print_json(admin::json_text(boost::json::object{{"takeover", security::base64_encode(promotion->takeover)},
                                                  {"manager", promotion->manager},
                                                  {"keys", boost::json::value_from(promotion->keys)},
                                                  {"dry_run", o.request.dry_run}}));
  return kDone;
}

std::vector<host::CommandGrant> copied_grants(const boost::json::object& state) {
  std::vector<host::CommandGrant> out;
  for_each_object(state, "grants", [&](const boost::json::object& row) {
    out.push_back({text_field(row, "name"), text_list(row, "commands"),
                   std::chrono::milliseconds(number_field(row, "expiry_ms"))});
  });
  return out;
}

/// `before`: the state of the node before the takeover.
std::vector<std::string> consequences(const fleet::Takeover& takeover, const boost::json::object& before) {
  const std::string copied = text_field(before, "copied_at");
  std::vector<std::string> out = {
      fmt::format("It has {} and {}; its copy of the former manager's state {}.",
                  counted(number_field(before, "gateways"), "enrolled gateway"),
                  counted(number_field(before, "revoked_keys"), "revoked key"),
                  copied.empty() ? "is missing, so it has only its own" : "is from " + copied),
      "Lost with the former manager: its waiting and retained commands, later changes, unused invitations, results of "
      "diagnostics, and uploaded updates.",
      takeover.drop_queued
          ? "Until the former manager returns, gateways drop the events for it. `posthouse audit` counts them there."
          : "Gateways keep the events for the former manager while they have room, and then drop the oldest ones. "
            "`posthouse audit` counts them there."};
  if (std::vector<std::string> names = text_list(before, "never_connected"); !names.empty()) {
    const size_t all = names.size();
    names.resize(std::min(all, kStrangersShown));
    out.push_back(fmt::format("Never connected to {0}: {1}, such as {2}. They follow only with an upstream to {0}.",
                              takeover.manager, counted(all, "gateway"), join_texts(names)));
  }
  return out;
}

int print_promotion(const TakeoverOptions& o, const std::string& headline, boost::json::object state,
                    const std::vector<std::string>& notes) {
  state["notes"] = boost::json::value_from(notes);
  print_done(o, admin::json_text(state), headline);
  if (!o.json)
    for (const std::string& note : notes) fmt::print("{}\n", printable(note));
  return kDone;
}

/// The settings change first, because the node verifies the takeover with the keys that they bring. If the command ends
/// in between, no gateway has followed, and it can be repeated.
int promote_node(const TakeoverOptions& o) {
  const auto input = io::read_config_text(o.file);
  if (!input) return report_error(kInvalid, input.error());
  const boost::json::object given = parse_object_or_empty(*input);
  const host::Promotion promotion{security::base64_decode(text_field(given, "takeover")).value_or(""),
                                  text_field(given, "manager"), text_list(given, "keys")};
  const auto takeover = fleet::read_takeover(promotion.takeover);
  if (!takeover) return report_error(kInvalid, {"cli.bad_input", "the input is not from `posthouse fleet takeover`"});
  int code = kDone;
  const auto post = [&](bool check) {
    const boost::json::object body{{"takeover", text_field(given, "takeover")}, {"check", check}, {"force", o.force}};
    return ask_node(o, {.method = "POST", .target = fleet::kTakeoverPath, .body = admin::json_text(body)}, code,
                    kPromotionTimeout);
  };
  const auto checked = post(true);
  const auto used = checked ? configuration_in_use(o, code) : std::nullopt;
  if (!checked || !used) return code;
  const boost::json::object before = parse_object_or_empty(*checked);
  auto promoted = host::promoted_configuration(text_field(*used, "text"), promotion, copied_grants(before));
  if (!promoted) return report_error(kInvalid, promoted.error());
  const bool changes = flag_field(before, "changed") || !promoted->configuration.empty();
  if (changes) std::ranges::move(consequences(*takeover, before), std::back_inserter(promoted->notes));
  if (flag_field(given, "dry_run"))
    return print_promotion(o, "Dry run: " + takeover->manager + " can take over.", before, promoted->notes);
  if (!promoted->configuration.empty())
    if (const auto applied = perform_with_files(o, "config-apply", {{"posthouse.toml", promoted->configuration}});
        applied.exit != kDone)
      return print(applied, o.json);
  const auto done = post(false);
  if (!done) return code;
  boost::json::object after = parse_object_or_empty(*done);
  after["changed"] = changes;
  return print_promotion(o, takeover->manager + (changes ? " manages the fleet now." : " manages the fleet already."),
                         std::move(after), promoted->notes);
}

}  // namespace

void add_takeover_verbs(CLI::App& fleet, int& code) {
  const auto o = std::make_shared<TakeoverOptions>();
  host::TakeoverRequest& request = o->request;
  CLI::App* sign = fleet.add_subcommand(
      "takeover", "sign that another datacenter manages the fleet, on the operator's machine; for `fleet promote`");
  add_name_argument(sign, "NAME", request.name, "name of the new manager");
  add_name_argument(sign, "--fleet", request.directory, "the directory from `fleet setup`");
  sign->add_option("--address", request.addresses, "HOST:PORT of the new manager; may be repeated")
      ->required()
      ->allow_extra_args(false);
  sign->add_flag("--drop-queued", request.drop_queued,
                 "gateways drop the events for the former manager until it returns; default: only for lack of room");
  sign->add_option("--key", request.key, "private key; default: plan.key in the directory");
  sign->add_flag("--replace", request.replace, "take a new serial, although the last takeover was the same");
  sign->add_flag("--dry-run", request.dry_run, "let `fleet promote` only print the consequences");
  sign->footer(
      "In one line:\n"
      "  posthouse fleet takeover sin --fleet DIR --address sin.example:3706 | ssh admin@sin posthouse fleet promote");
  sign->callback([o, &code] { code = print_takeover(*o); });

  CLI::App* promote = add_node_verb(
      fleet, o, code, "promote", "make this datacenter the manager, with the output of `fleet takeover`", promote_node);
  promote->add_option("FILE", o->file, "default: standard input");
  promote->add_flag("--force", o->force,
                    "also without a copy of the manager's state, or with an unknown address or port");
}

}  // namespace ph::cli

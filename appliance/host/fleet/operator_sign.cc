#include <filesystem>
#include <map>

#include "base/base64.h"
#include "base/counted.h"
#include "base/data_level.h"
#include "base/join.h"
#include "core/fleet/value_table.h"
#include "core/settings/fleet_groups.h"
#include "core/settings/fleet_template.h"
#include "core/settings/hazards.h"
#include "core/settings/secrets.h"
#include "core/settings/tree.h"
#include "host/fleet/download_sizes.h"
#include "host/fleet/file_packer.h"
#include "host/fleet/listed_names.h"
#include "host/fleet/operator_directory.h"
#include "host/fleet/signing_record.h"
#include "host/revisions/features.h"
#include "host/update/source.h"
#include "host/update/update_file.h"
#include "io/clock.h"
#include "io/fleet_issuer.h"
#include "io/text_file.h"
#include "io/tls/crypto.h"
#include "service/fleet/rollout_api.h"

namespace ph::host {
namespace {

Result<> report_errors(const std::vector<settings::Diagnostic>& diagnostics, const std::string& file,
                       const std::string& gateway = {}) {
  std::vector<std::string> lines;
  for (const settings::Diagnostic& d : diagnostics)
    if (d.severity == settings::Severity::error)
      lines.push_back(d.to_string(file) + (gateway.empty() ? "" : " (with the values of " + gateway + ")"));
  return lines.empty() ? Result<>() : fail(fleet::kBadPlan, join_texts(lines, "\n"));
}

template <class T>
Result<T> in_file(const std::string& file, Result<T> result) {
  if (!result) result.error().detail.insert(0, file + ": ");
  return result;
}

Result<fleet::PlanUpdate> describe_update(const std::string& path) {
  PH_ASSIGN(const auto source, update::UpdateSource::open(path));
  PH_ASSIGN(const auto header,
            in_file(path, update::read_header([&](std::span<char> into) { return source->read(into); })));
  const update::Manifest& manifest = header.manifest;
  return fleet::PlanUpdate{update::sha256(header.bytes), manifest.version, manifest.architecture,
                           manifest.readable_from};
}

Result<std::string> read_plan_key(const SignOptions& options) {
  std::error_code ignored;
  if (std::filesystem::exists(options.key, ignored)) return io::read_private_key(options.key);
  return io::read_private_key(std::filesystem::path(options.directory) /
                              (options.key.empty() ? "plan.key" : options.key));
}

Result<std::string> sign_plan(const std::string& key, const fleet::Plan& plan) {
  fleet::SignedPlan out{.plan = peer::pack(plan)};
  PH_ASSIGN(out.signature, io::sign_bytes(key, out.claim()));
  return peer::pack(out);
}

/// Returns a digest that is the same at each signing of a plan. Only its serial and its encrypted boxes differ.
std::string content_of(fleet::Plan plan) {
  plan.serial = 0;
  plan.for_gateway.box.clear();
  for (fleet::PlanSeal& seal : plan.for_managers) seal.box.clear();
  return update::sha256(peer::pack(plan));
}

void warn_of_secrets(const settings::Value& filled, const std::string& file, std::set<std::string>& warnings) {
  settings::for_each_string(filled, {}, [&](const std::string& key, const settings::Value& string) {
    if (!settings::is_literal_secret(key, string.text)) return;
    const settings::Diagnostic warning{
        settings::Severity::warning, string.place,
        "`" + key + "` has a secret in plain text, which managers and relays can read",
        R"x(write { file = "${files}/NAME" }, or "(secret)" to keep the gateway's value)x"};
    warnings.insert(warning.to_string(file));
  });
}

std::vector<fleet::NeededRelease> releases_needed_by(const std::string& text) {
  std::vector<fleet::NeededRelease> out;
  for (const Feature& each : unreadable_features(text, level_name(kPreviousLevel), features())) {
    const std::string value = each.value.empty() ? "" : " with " + std::string(each.value);
    out.push_back({"`" + std::string(each.key) + "`" + value, std::string(each.since)});
  }
  return out;
}

/// A failure does not harm these plans, and a pipeline may sign in a directory that is read-only.
void record_signing(SigningRecord& record, const fleet::Bundle& bundle, std::set<std::string>& warnings) {
  if (const auto added = record.add(bundle); !added)
    warnings.insert("warning: later plans cannot build on these: " + added.error().detail);
}

class Signer {
 public:
  Signer(const SignOptions& options, std::set<std::string>& warnings) : options_(options), warnings_(warnings) {}

  Result<fleet::Bundle> run() {
    const std::string file = path("fleet.toml");
    PH_ASSIGN(const std::string text, io::read_text(file));
    settings::Diagnostics diagnostics;
    const auto groups = settings::read_fleet_groups(text, diagnostics);
    PH_TRY(report_errors(diagnostics.take(), file));
    PH_ASSIGN(key_, read_plan_key(options_));
    PH_ASSIGN(SigningRecord record, SigningRecord::read(options_.directory));
    fleet::Bundle out{.base = record.base(), .dry_run = options_.dry_run};
    for (const settings::FleetGroup& group : groups) {
      PH_ASSIGN(const auto rows, read_rows(group));
      if (!options_.group.empty() && group.name != options_.group) continue;
      PH_ASSIGN(out.groups.emplace_back(), sign_group(group, rows));
    }
    if (out.groups.empty()) return fail(fleet::kBadPlan, file + " has no group " + options_.group);
    if (peer::pack(out).size() > fleet::kBundleMax)
      return fail(fleet::kBadPlan, "the plans exceed 32 MiB; sign smaller groups with --group");
    if (!out.dry_run) record_signing(record, out, warnings_);
    return out;
  }

 private:
  std::string path(const std::string& name) const { return std::filesystem::path(options_.directory) / name; }

  Result<std::vector<fleet::ValueRow>> read_rows(const settings::FleetGroup& group) {
    const std::string file = path(group.gateways);
    PH_ASSIGN(const std::string text, io::read_text(file));
    PH_ASSIGN(auto rows, in_file(file, fleet::read_value_table(text)));
    for (const fleet::ValueRow& row : rows)
      if (const auto [other, fresh] = group_of_.emplace(row.name, group.name); !fresh)
        return fail(fleet::kBadPlan, file + ": " + row.name + " is also in group " + other->second);
    PH_TRY(check_listed_names(rows, file, warnings_));
    return rows;
  }

  /// Returns the members that all plans of the group share, except for the template.
  Result<fleet::Plan> shared_plan(const settings::FleetGroup& group, std::vector<fleet::Document>& documents) const {
    fleet::Plan plan{.serial = serial_,
                     .trust = {group.keys, group.issuers},
                     .overwrite = options_.overwrite,
                     .confirm_ms = static_cast<uint64_t>(group.confirm / 1ms),
                     .soak_ms = static_cast<uint64_t>(group.soak / 1ms),
                     .finalize = group.finalize,
                     .move_queued = options_.move_queued,
                     .clients_may_leave = options_.clients_may_leave};
    PH_TRY(in_file(path("fleet.toml"), io::read_issuer({.issuers = group.issuers, .keys = group.keys})));
    for (const std::string& file : group.updates) {
      PH_ASSIGN(plan.updates.emplace_back(), describe_update(path(file)));
    }
    if (group.authorities.empty()) return plan;
    PH_ASSIGN(std::string certificates, io::certificates_pem(path(group.authorities)));
    if (certificates.size() > fleet::kTemplateMax)
      return fail(fleet::kBadPlan, path(group.authorities) + " exceeds 256 KiB");
    plan.trust.authorities = update::sha256(certificates);
    documents.push_back({plan.trust.authorities, std::move(certificates)});
    return plan;
  }

  Result<fleet::GroupBundle> sign_group(const settings::FleetGroup& group,
                                        const std::vector<fleet::ValueRow>& rows) const {
    fleet::GroupBundle out{
        group.name,
        serial_,
        {group.waves, group.failures_max, group.at_once, static_cast<uint64_t>(group.silent_after / 1ms)}};
    PH_ASSIGN(fleet::Plan plan, shared_plan(group, out.documents));
    for (const std::string& update : group.updates) {
      PH_ASSIGN(const auto sizes, download_sizes(path(update)));
      out.downloads.insert(out.downloads.end(), sizes.begin(), sizes.end());
    }
    const std::string file = path(group.template_file);
    std::optional<settings::Value> source;
    if (!group.template_file.empty()) {
      PH_ASSIGN(std::string text, io::read_text(file, fleet::kTemplateMax));
      settings::Diagnostics diagnostics;
      source = settings::read_template(text, diagnostics);
      settings::note_stars_in_filters(*source, diagnostics);
      const std::vector<settings::Diagnostic> found = diagnostics.take();
      PH_TRY(report_errors(found, file));
      for (const settings::Diagnostic& each : found)
        if (each.severity == settings::Severity::note) warnings_.insert(each.to_string(file));
      out.needs = releases_needed_by(text);
      plan.configuration = update::sha256(text);
      out.documents.push_back({plan.configuration, std::move(text)});
    }
    FilePacker packer(options_.directory, group, source.value_or(settings::Value{}), key_);
    std::set<std::string> contents;  // the order of the rows is no change
    for (const fleet::ValueRow& row : rows) {
      plan.name = row.name;
      if (auto tree = source) {
        settings::Diagnostics diagnostics;
        plan.values = settings::fill_values(*tree, row.values, diagnostics);
        const auto files = settings::template_files(*tree, diagnostics);
        add_listed_names(row, plan.values);
        PH_TRY(report_errors(diagnostics.take(), file));
        warn_of_secrets(*tree, file, warnings_);
        PH_TRY(report_errors(settings::template_errors(std::move(*tree), row.name), file, row.name));
        PH_TRY(packer.pack(files, plan, out.documents));
      }
      PH_ASSIGN(out.plans.emplace_back(), sign_plan(key_, plan));
      PH_TRY(in_file(path(group.gateways) + ": " + row.name, fleet::read_plan(out.plans.back())));
      contents.insert(content_of(plan));
    }
    PH_ASSIGN(std::string whole, io::public_key_of(key_));
    for (const std::string& each : contents) whole += each;
    out.content = update::sha256(whole + peer::pack(out.rules));
    if (const auto& names = packer.without_key(); !names.empty())
      warnings_.insert("warning: gateway-keys.csv lacks " + counted(names.size(), "gateway") + " of group " +
                       group.name + ", such as " + names.front() + ", whose plans will wait");
    return out;
  }

  const SignOptions& options_;
  std::set<std::string>& warnings_;
  const uint64_t serial_ = static_cast<uint64_t>(to_unix_ms(io::wall_now()));
  std::string key_;
  std::map<std::string, std::string> group_of_;  // by gateway
};

}  // namespace

Result<fleet::Bundle> sign_fleet(const SignOptions& options, std::set<std::string>& warnings) {
  return Signer(options, warnings).run();
}

Result<fleet::Bundle> sign_rollback(const SignOptions& options, ByteView good_plans, std::set<uint64_t>& serials) {
  auto group = peer::unpack<fleet::GroupBundle>(good_plans);
  if (!group || group->plans.empty())
    return fail(fleet::kBadPlan, "the input is no complete output of `posthouse fleet rollback GROUP --unsigned`");
  PH_ASSIGN(const std::string key, read_plan_key(options));
  PH_ASSIGN(const std::string own, io::public_key_of(key));
  const io::MbedCrypto crypto;
  const fleet::Verify verify = fleet::plan_verifier(crypto, {security::base64_encode(own), options.signed_by});
  group->serial = static_cast<uint64_t>(to_unix_ms(io::wall_now()));
  group->rules.waves = {{1, false}};  // the configuration has had its waves and its soak time
  for (std::string& bytes : group->plans) {
    PH_ASSIGN(const fleet::Plan good, fleet::read_plan(bytes));
    if (!fleet::accept_plan(bytes, verify, good.name, 0))
      return fail(fleet::kBadPlan, "another key has signed the last good plan of " + good.name +
                                       "; if it is yours, pass its entry of fleet.keys with --signed-by");
    serials.insert(good.serial);
    const fleet::Plan again{.format = good.format,
                            .name = good.name,
                            .serial = group->serial,
                            .configuration = good.configuration,
                            .values = good.values,
                            .overwrite = options.overwrite,
                            .confirm_ms = good.confirm_ms,
                            .move_queued = true,
                            .rollback = true,
                            .files = good.files,
                            .for_gateway = good.for_gateway,
                            .for_managers = good.for_managers};
    PH_ASSIGN(bytes, sign_plan(key, again));
  }
  return fleet::read_bundle(peer::pack(fleet::Bundle{{std::move(*group)}}));
}

}  // namespace ph::host

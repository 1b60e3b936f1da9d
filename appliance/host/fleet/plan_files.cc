#include "host/fleet/plan_files.h"

#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "host/fleet/planned_config.h"
#include "host/helper/durable_file.h"
#include "host/revisions/revert_timer.h"
#include "host/revisions/revision_log.h"
#include "host/update/update_file.h"
#include "io/fleet_issuer.h"
#include "io/posix_files.h"
#include "io/tls/sealed_box.h"

namespace ph::host {
namespace {

std::string plan_files_directory(const PlannedConfig& config) {
  return std::filesystem::path(config.file).parent_path() / "plan-files";
}

/// Returns the keys of the plan's secret files, in their order.
Result<std::string> keys_of_secrets(const PlannedConfig& config, const fleet::Plan& plan, const RequestLine& line) {
  if (!config.settings.tls) return fail(fleet::kBadPlan, "the gateway has no key for the secrets of the plan");
  PH_ASSIGN(const std::string key, io::read_private_key(config.settings.tls->key));
  PH_ASSIGN(const std::string public_key, io::public_key_of(key));
  std::string box = plan.for_gateway.box;
  if (plan.for_gateway.recipient != io::key_fingerprint(public_key)) {
    if (plan.for_managers.empty())
      return fail(fleet::kBadPlan, "the secrets of the plan are not encrypted for the key of this gateway");
    const fleet::PieceRequest request{update::sha256(plan.secrets_request())};
    PH_ASSIGN(box, line.ask({link::Ask::Kind::document, peer::pack(request)}));
  }
  auto keys = io::open_box(key, box, plan.name);
  if (!keys) return fail(fleet::kBadPlan, keys.error().detail);
  return keys;
}

/// `key` is empty unless the file is a secret.
Result<> store_plan_file(const PlannedConfig& config, const fleet::PlanFile& file, ByteView key,
                         const RequestLine& line) {
  Result<std::string> content = file.bytes.empty() ? line.document(file.digest) : file.bytes;
  if (!content) return std::unexpected(content.error());
  if (file.secret) content = io::decrypt_once(key, *content, file.name);
  if (!content) return fail(fleet::kBadPlan, file.name + ": " + content.error().detail);
  return write_plan_file(config, file, *content);
}

Result<> remove_unused_plan_files(const PlannedConfig& config, const fleet::Plan& plan) {
  const std::string directory = plan_files_directory(config);
  if (::access(directory.c_str(), F_OK) != 0) return {};
  PH_ASSIGN(auto unused, io::PosixFiles().list(directory));
  const auto keep_those_in = [&unused](const std::string& text) {
    std::erase_if(unused, [&text](const auto& entry) { return text.contains(entry.name); });
  };
  keep_those_in(config.text);
  for (const fleet::PlanFile& file : plan.files) keep_those_in(path_of_plan_file(config, file));
  const RevisionLog log = RevisionLog::read(revisions_of(config.file));
  for (const Revision& revision : log.revisions()) keep_those_in(log.text(revision.number).value_or(""));
  for (const auto& entry : unused) PH_TRY(remove_file(directory + "/" + entry.name));
  return {};
}

}  // namespace

Result<std::string> reseal_for(const settings::Fleet& own, const fleet::Plan& plan, ByteView certificate) {
  PH_ASSIGN(const auto issuer, io::read_issuer(own));
  if (!issuer) return fail(fleet::kBadPlan, "this manager has no issuer key, which the secrets are encrypted for");
  PH_ASSIGN(const std::string public_key, io::public_key_of(issuer->private_key));
  const auto seal = std::ranges::find(plan.for_managers, io::key_fingerprint(public_key), &fleet::PlanSeal::recipient);
  if (seal == plan.for_managers.end())
    return fail(fleet::kBadPlan, "the secrets are not encrypted for the issuer of this manager; sign the plans again");
  PH_ASSIGN(const std::string keys, io::open_box(issuer->private_key, seal->box, plan.name));
  PH_ASSIGN(const io::CertificateFacts gateway, io::certificate_facts(certificate));
  return io::seal_box(gateway.public_key, keys, plan.name);
}

std::string path_of_plan_file(const PlannedConfig& config, const fleet::PlanFile& file) {
  // Only such characters look the same in the TOML of a revision.
  std::string name = std::filesystem::path(file.name).filename().string().substr(0, 64);
  std::ranges::replace_if(name, [](unsigned char c) { return c > 127 || (!std::isalnum(c) && c != '.'); }, '-');
  return plan_files_directory(config) + "/" + file.digest.substr(0, 16) + "-" + name;
}

Result<> write_plan_file(const PlannedConfig& config, const fleet::PlanFile& file, const std::string& content) {
  PH_TRY(make_directories(plan_files_directory(config)));
  FileRights rights = rights_of(config.file);
  rights.mode &= 0640;
  return replace_file(path_of_plan_file(config, file), content, rights);
}

Result<> store_plan_files(const PlannedConfig& config, const fleet::Plan& plan, const RequestLine& line) {
  PH_TRY(remove_unused_plan_files(config, plan));
  const auto is_stored = [&config](const fleet::PlanFile& file) {
    return ::access(path_of_plan_file(config, file).c_str(), F_OK) == 0;
  };
  std::string keys;
  if (std::ranges::any_of(plan.files, [&](const fleet::PlanFile& file) { return file.secret && !is_stored(file); })) {
    PH_ASSIGN(keys, keys_of_secrets(config, plan, line));
  }
  Reader in(keys);
  for (const fleet::PlanFile& file : plan.files) {
    const ByteView key = file.secret ? in.take(io::kOneTimeKeyBytes) : ByteView();
    if (!is_stored(file)) PH_TRY(store_plan_file(config, file, key, line));
  }
  return {};
}

}  // namespace ph::host

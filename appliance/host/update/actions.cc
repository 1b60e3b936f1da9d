#include "host/update/actions.h"

#include <fmt/core.h>

#include "base/base64.h"
#include "codec/json/read.h"
#include "host/helper/command.h"
#include "host/update/boot_files.h"
#include "host/update/copy.h"
#include "host/update/health.h"
#include "host/update/install.h"
#include "host/update/reuse.h"
#include "host/update/version.h"
#include "host/update/versions.h"
#include "io/config_file.h"
#include "io/data_level_marker.h"
#include "io/level_store.h"

namespace ph::update {
namespace {

namespace json = boost::json;
using host::HelperAnswer;
using host::HelperRequest;

constexpr int kFailed = 1, kInvalid = 2;
constexpr uint64_t kUpdateMax = 3 * kPartMax;

HelperAnswer done(std::string text, json::object document = {}) {
  document["schema"] = 1;
  return {0, std::move(text), std::move(document)};
}

HelperAnswer with_effects(HelperAnswer answer, const HelperAnswer& effects) {
  answer.text.insert(0, effects.text);
  for (const auto& member : effects.document) answer.document.emplace(member.key(), member.value());
  return answer;
}

HelperAnswer unreadable(const HelperAnswer& effects, const std::string& version, std::string_view hint = {}) {
  const bool of_data = flag_field(effects.document, "starts");
  return with_effects(answer_of({of_data ? install_errors::unreadable_data : install_errors::unreadable_configuration,
                                 fmt::format("refused: version {} cannot read the {}{}", version,
                                             of_data ? "data" : "configuration", hint)}),
                      effects);
}

/// Returns Machine::data_level. An unreadable level is no limit, because an automatic rollback is the last resort.
std::string data_level_of_service() {
  const auto config = io::load_config("/etc/posthouse/posthouse.toml");
  const settings::Node node = config && config->settings ? config->settings->node : settings::Node{};
  const auto level = io::read_data_level(io::store_directory(node.data_dir));
  return level ? std::string(level_name(*level)) : std::string();
}

ReadBytes body_of(HelperRequest& request) {
  return [&request](std::span<char> into) { return request.body.read(into); };
}

InstallOptions options_of(const HelperRequest& request) {
  return {.allow_downgrade = request.flag("allow_downgrade")};
}

/// Restarts the machine if the request asks for that; otherwise the text names the command.
std::string restart(const HelperRequest& request, const std::string& version) {
  if (!request.flag("reboot")) return "version " + version + " starts at the next boot";
  auto started = host::run_checked({"systemctl", "reboot"});
  return started ? "the machine restarts with version " + version
                 : "version " + version + " starts at the next boot; the restart failed: " + started.error().detail;
}

HelperAnswer plan(const OpenMachine& open, HelperRequest& request) {
  auto header = read_header(body_of(request));
  if (!header) return answer_of(header.error());
  auto found = plan_update(open.machine, *header, options_of(request));
  if (!found) return answer_of(found.error());
  HelperAnswer answer =
      done("version " + header->manifest.version + (found->running ? " is running" : " can be installed"),
           {{"version", header->manifest.version},
            {"running", found->running},
            {"resume_bytes", found->resume_bytes},
            {"bytes", header->manifest.payload_bytes()},
            {"running_hash", open.machine.root_hash}});
  if (request.flag("search") && !found->running)
    answer.document["copies"] = security::base64_encode(
        encode_copies(find_copies(header->manifest, running_base(open.machine), found->resume_bytes)));
  return answer;
}

/// The body has the header, the copies, and the missing ranges behind `resume_bytes`.
HelperAnswer update(const OpenMachine& open, HelperRequest& request, const host::Progress& progress,
                    const PreviewBoot& preview) {
  auto header = read_header(body_of(request));
  if (!header) return answer_of(header.error());
  const std::string& version = header->manifest.version;
  const bool downgrade = request.flag("allow_downgrade") && compare_versions(version, open.machine.version) < 0;
  const HelperAnswer effects = downgrade ? preview(version) : HelperAnswer{};
  if (effects.exit != 0) return unreadable(effects, version);
  auto copies = read_copies(body_of(request), header->manifest);
  if (!copies) return answer_of(copies.error());
  const auto present = static_cast<uint64_t>(number_field(request.arguments, "resume_bytes"));
  const ReadBytes payload = assemble(std::move(*copies), running_base(open.machine), present, body_of(request));
  auto installed = install_update(open.machine, *header, options_of(request), present, payload, progress);
  if (!installed) return answer_of(installed.error());
  return with_effects(done("installed; " + restart(request, version), {{"version", version}}), effects);
}

struct SlotView {
  const Slot& slot;
  bool running;
};

json::object describe(const SlotView& view, const Versions& versions, const std::vector<BootFile>& files) {
  const VersionRecord* record = versions.find(view.slot.root_hash());
  const std::string version = view.slot.version();
  json::object out{{"version", version}, {"running", view.running}, {"state", "empty"}, {"next", false}};
  if (version.empty()) return out;
  out["state"] = record ? to_string(record->state) : "installed";
  out["root_hash"] = view.slot.root_hash();
  out["next"] = next_version(files) == version;
  for (const BootFile& file : files) {
    if (file.version != version || !file.tries_left) continue;
    out["tries_left"] = *file.tries_left;
    // The loader gave up a version that never reached the end of its health gate.
    if (file.excluded() && !view.running && record && record->state == VersionState::installed)
      out["state"] = "unfinished";
  }
  return out;
}

HelperAnswer list(const OpenMachine& open) {
  const auto table = read_partitions(open.machine.disk);
  if (!table) return answer_of(table.error());
  const auto slots = find_slots(*table, open.machine);
  if (!slots) return answer_of(slots.error());
  const auto files = BootFiles(open.machine.boot).list();
  if (!files) return answer_of(files.error());
  const Versions versions = Versions::load(open.machine.state);
  json::array data;
  std::string text = fmt::format("{:<20} {:<10} {}\n", "VERSION", "STATE", "");
  for (const SlotView view : {SlotView{slots->running, true}, SlotView{slots->other, false}}) {
    json::object slot = describe(view, versions, *files);
    const std::string_view version = slot["version"].get_string(), state = slot["state"].get_string();
    text += fmt::format("{:<20} {:<10} {}{}\n", version.empty() ? "-" : version, state, view.running ? "running" : "",
                        slot["next"].get_bool() ? (view.running ? ", starts next" : "starts next") : "");
    data.push_back(std::move(slot));
  }
  return done(std::move(text), {{"data", std::move(data)}});
}

HelperAnswer good(const OpenMachine& open) {
  auto marked = mark_good(open.machine);
  if (!marked) return answer_of(marked.error());
  return done("version " + open.machine.version + " is good", {{"version", open.machine.version}});
}

HelperAnswer rollback(const OpenMachine& open, const HelperRequest& request, const PreviewBoot& preview) {
  const auto version = check_other_slot(open.machine);
  if (!version) return answer_of(version.error());
  const HelperAnswer effects = preview(*version);
  if (effects.exit != 0 && !request.flag("force")) return unreadable(effects, *version, "; --force selects it");
  if (request.flag("dry_run"))
    return with_effects(done("version " + *version + " can start; nothing was changed", {{"version", *version}}),
                        effects);
  Machine machine = open.machine;
  if (request.flag("force")) machine.data_level.clear();
  if (const auto selected = select_other_slot(machine); !selected) return answer_of(selected.error());
  return with_effects(done(restart(request, *version), {{"version", *version}}), effects);
}

HelperAnswer disks(const OpenMachine& open) {
  auto found = list_disks(open.machine);
  if (!found) return answer_of(found.error());
  json::array data;
  std::string text = found->empty() ? "no other disk found\n" : "";
  for (const DiskInfo& disk : *found) {
    text += fmt::format("{:<12} {:>8.1f} GB  {}{}\n", disk.name, static_cast<double>(disk.bytes) / 1e9, disk.model,
                        disk.content.empty() ? "" : "  (contains " + disk.content + ")");
    data.push_back({{"name", disk.name}, {"size_bytes", disk.bytes}, {"model", disk.model}, {"content", disk.content}});
  }
  return done(std::move(text), {{"data", std::move(data)}});
}

}  // namespace

HelperAnswer answer_of(const Error& error) {
  const bool invalid = error.code == file_errors::not_an_update || error.code == file_errors::bad_manifest ||
                       error.code == file_errors::newer_format || error.code == copy_errors::no_disk;
  return {invalid ? kInvalid : kFailed,
          error.detail.empty() ? error.to_string() : error.detail,
          {{"schema", 1}, {"code", error.code.name()}, {"message", error.detail}}};
}

Result<OpenMachine> open_machine() {
  OpenMachine open;
  PH_ASSIGN(open.machine, find_machine());
  open.machine.data_level = data_level_of_service();
  PH_ASSIGN(FatMount mount, FatMount::boot(open.machine));
  open.mount.emplace(std::move(mount));
  return open;
}

void add_image_actions(host::HelperActions& actions, const PreviewBoot& preview, const MachineSource& source) {
  using Run = std::function<HelperAnswer(const OpenMachine&, HelperRequest&, const host::Progress&)>;
  const auto add = [&](const char* name, uint64_t body_max, Run run) {
    actions.add(name, body_max, [source, run = std::move(run)](HelperRequest& request, const host::Progress& progress) {
      const auto open = source();
      return open ? run(*open, request, progress) : answer_of(open.error());
    });
  };
  add("image-plan", kHeaderBytes + kManifestMax, [](auto& m, auto& r, auto&) { return plan(m, r); });
  add("image-update", kUpdateMax, [preview](auto& m, auto& r, auto& p) { return update(m, r, p, preview); });
  add("image-list", 0, [](auto& m, auto&, auto&) { return list(m); });
  add("image-good", 0, [](auto& m, auto&, auto&) { return good(m); });
  add("image-rollback", 0, [preview](auto& m, auto& r, auto&) { return rollback(m, r, preview); });
  add("image-disks", 0, [](auto& m, auto&, auto&) { return disks(m); });
}

}  // namespace ph::update

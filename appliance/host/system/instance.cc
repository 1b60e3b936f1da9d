#include "host/system/instance.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "base/bytes.h"
#include "host/helper/descriptor.h"
#include "host/helper/durable_file.h"
#include "host/system/hypervisor.h"
#include "host/system/places.h"
#include "io/random_seed.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr size_t kInstanceRecordMax = 1 << 20;

std::string instance_record(const std::string& root) {
  return root + std::string(kHypervisorState) + "/instance";
}

}  // namespace

std::string hardware_line(const std::string& root) {
  return read_file(root + "/sys/class/dmi/id/product_uuid", kInstanceRecordMax).value_or("\n");
}

InstanceChange compare_instance(const std::string& root, std::vector<SettingsSource>& sources) {
  const auto record = read_file(instance_record(root), kInstanceRecordMax);
  for (SettingsSource& source : sources) {
    const std::string id = instance_id(source);
    if (id.empty()) continue;
    if (!record || record->ends_with("\n" + id + "\n")) break;
    const std::string hardware = hardware_line(root);
    source.instance =
        hardware != "\n" && record->starts_with(hardware) ? InstanceChange::edited : InstanceChange::copied;
    return source.instance;
  }
  return InstanceChange::none;
}

Result<> record_instance(const std::string& root, const std::vector<SettingsSource>& sources) {
  std::string id;
  for (const SettingsSource& source : sources)
    if (id.empty()) id = instance_id(source);
  const std::string text = hardware_line(root) + id + "\n";
  const auto record = read_file(instance_record(root), kInstanceRecordMax);
  if (record && (id.empty() || *record == text)) return {};
  return replace_file(instance_record(root), text, {0600, ::geteuid(), ::getegid()});
}

Result<> leave_template(const std::string& root) {
  std::error_code failed;
  std::filesystem::remove_all(root + std::string(kHostKeys), failed);
  if (failed) return fail_errno(port::file_errors::failed, std::string(kHostKeys), failed.value());
  const std::string path = root + std::string(kMachineState) + "/machine-id";
  const std::string id = to_hex(io::random_bytes(16)) + "\n";
  const std::string old = read_file(path, kInstanceRecordMax).value_or("");
  if (old.size() != id.size()) return {};  // a container has the id from its host
  // In place, because /etc/machine-id is a bind mount of this file.
  const Descriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC));
  if (!file.open() || ::write(file.get(), id.data(), id.size()) != std::ssize(id) || ::fsync(file.get()) != 0)
    return fail_errno(port::file_errors::failed, path, errno);
  // journald never deletes the files of another id.
  if (old.find_first_not_of("0123456789abcdef") == old.size() - 1)
    std::filesystem::remove_all(root + "/var/log/journal/" + old.substr(0, old.size() - 1), failed);
  return {};
}

}  // namespace ph::host

// Any text is a file of a hypervisor or refused. No text of such a file adds a line to a file of systemd-networkd.
#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "core/settings/system.h"
#include "host/system/guest_network_files.h"
#include "host/system/instance_data.h"

namespace {

void check_lines(std::string_view text) {
  text.remove_prefix(text.find('\n') + 1);  // the comment
  while (!text.empty()) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(line.size() + 1);
    if (line.empty() || line == "Kind=!bond vlan bridge") continue;
    PH_ASSERT(std::ranges::all_of(line, [](char c) { return c > ' ' && c <= '~' && c != '\\'; }), "a value is a word");
    PH_ASSERT(std::ranges::count(line, '=') == (line.starts_with('[') ? 0 : 1), "a line is a section or has one key");
    PH_ASSERT(!line.ends_with('='), "no value is empty");
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph::host;  // NOLINT(google-build-using-namespace): the function uses only this room
  const std::string text(reinterpret_cast<const char*>(data), size);
  for (const NetworkFormat format : {NetworkFormat::cloud_init, NetworkFormat::openstack, NetworkFormat::interfaces})
    if (const auto network = read_guest_network(format, text))
      for (const SystemFile& file : guest_network_files(*network, {}, {"ens18"})) check_lines(file.text);
  for (const InstanceData& found : {read_user_data(text), read_meta_data(text), read_openstack_meta_data(text)}) {
    PH_ASSERT(found.hostname.empty() || ph::settings::is_hostname(found.hostname), "the host name is valid");
    PH_ASSERT(!found.network_file.contains(".."), "the file is on the volume");
    for (const std::string& key : found.keys) PH_ASSERT(!key.contains('\n'), "a key is one line");
  }
  return 0;
}

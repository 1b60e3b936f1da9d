// Any text is a configuration of Mosquitto or refused. The same text serves as its password and ACL file.
#include <cstddef>
#include <cstdint>
#include <string>

#include "core/migrate/mosquitto.h"
#include "core/migrate/mosquitto_access.h"
#include "core/migrate/mosquitto_dynsec.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace ph;
  const std::string text(reinterpret_cast<const char*>(data), size);
  const migrate::MosquittoFiles files{.read = [&text](const std::string&) -> Result<std::string> { return text; },
                                      .list = [](const std::string&) -> Result<std::vector<std::string>> {
                                        return std::vector<std::string>{"a.conf"};
                                      }};
  static_cast<void>(migrate::convert_mosquitto("mosquitto.conf", files));
  if (const auto acl = migrate::read_mosquitto_acl(text)) migrate::rules_for_api(*acl), migrate::rules_for_config(*acl);
  static_cast<void>(migrate::read_dynamic_security(text));
  static_cast<void>(migrate::read_mosquitto_passwords(text));
  return 0;
}

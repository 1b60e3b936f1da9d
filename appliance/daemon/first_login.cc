#include "daemon/first_login.h"

#include <fmt/core.h>

#include <cstdio>

#include "base/printable.h"
#include "io/api_client.h"
#include "service/dashboard/paths.h"

namespace ph {
namespace {

void print_first_login(const std::string& socket) {
  const auto response = io::ask_api(socket, {.target = std::string(dashboard::kSetupCodePath)});
  const std::string code = response ? dashboard::setup_code_in(*response) : "";
  if (code.empty()) return;
  const std::string text = fmt::format(
      "dashboard setup code: {} (open the dashboard, and create the first administrator)\n"
      "Add users for MQTT clients in the dashboard, or with `posthouse users add NAME`.\n"
      "Clients verify port 8883 with the certificate that `posthouse config ca` prints.\n",
      printable(code));
  static_cast<void>(std::fputs(text.c_str(), stdout));
  static_cast<void>(std::fflush(stdout));
}

}  // namespace

FirstLogin::FirstLogin(const std::string& socket) : thread_(print_first_login, socket) {}

}  // namespace ph

#include "core/fleet/first_tables.h"

#include <algorithm>

#include "base/join.h"

namespace ph::fleet {
namespace {

struct CommandFilter {
  std::string filter;
  std::string strip{};
};

/// A host application of Sparkplug needs the topics unchanged, so the name of the gateway is their group id.
std::vector<CommandFilter> command_filters() {
  return {{"gateways/{node}/commands/#", "gateways/{node}/"},
          {"spBv1.0/{node}/NCMD/#"},
          {"spBv1.0/{node}/DCMD/#"},
          {"spBv1.0/STATE/+"}};
}

constexpr const char* kMessageTopics = R"("alarms/#", "responses/#", "sensors/#")";

}  // namespace

bool grants_commands(const std::vector<std::string>& filters) {
  return std::ranges::all_of(command_filters(),
                             [&](const CommandFilter& one) { return std::ranges::count(filters, one.filter) > 0; });
}

std::string command_subscriptions() {
  std::string out;
  for (const auto& [filter, strip] : command_filters())
    out += "\n[[upstream.subscribe]]\nfilter = \"" + filter + (strip.empty() ? "" : "\"\nstrip = \"" + strip) + "\"\n";
  return out;
}

std::string device_rules() {
  return R"(# The first matching rule decides. Only the datacenter publishes commands.
[[broker.acl]]
permission = "deny"
action = "publish"
topics = ["commands/#", "spBv1.0/+/NCMD/#", "spBv1.0/+/DCMD/#", "spBv1.0/STATE/#"]

# Programs on the gateway may use all other topics.
[[broker.acl]]
permission = "allow"
action = "all"
ipaddress = "127.0.0.1"

[[broker.acl]]
permission = "allow"
action = "all"
ipaddress = "::1"

# A device has the topics below its name, for which %u stands. With Sparkplug, that is the id of its edge node.
[[broker.acl]]
permission = "allow"
action = "all"
topics = ["alarms/%u/#", "responses/%u/#", "sensors/%u/#", "commands/%u/#", "spBv1.0/+/+/%u/#"]

[[broker.acl]]
permission = "deny"
action = "publish"
topics = [)" +
         std::string(kMessageTopics) + R"(, "spBv1.0/#"]

[[broker.acl]]
permission = "deny"
action = "subscribe"
topics = ["commands/#", "spBv1.0/+/NCMD/#", "spBv1.0/+/DCMD/#"]
)";
}

std::string gateway_routes() {
  const auto route = [](const std::string& name, const std::string& topics) {
    return "[[route]]\nname = \"" + name + "\"\n" + (topics.empty() ? "" : "topics = [" + topics + "]\n") + "to = [\"" +
           kManagerUpstream + "\"]\n";
  };
  return "# At each datacenter, `topics` in [[receiver.peer]] must grant these topics.\n" +
         join_texts({route("messages", kMessageTopics), route("sparkplug", R"("spBv1.0/{node}/#")"), route("all", "")},
                    "\n");
}

std::string gateway_grant(const std::string& names, bool commands) {
  std::string out = "[[receiver.peer]]\nname = \"" + names + "\"\ntopics = [" + kMessageTopics +
                    ", \"gateways/{node}/#\", \"spBv1.0/{node}/#\"]\n";
  if (!commands) return out;
  std::vector<std::string> filters;
  for (const CommandFilter& one : command_filters()) filters.push_back("\"" + one.filter + "\"");
  return out + "commands = [" + join_texts(filters) + "]\ncommand_expiry = \"1h\"\n";
}

std::string datacenter_routes() {
  return R"([[route]]
name = "messages"
categories = ["messages"]
to = ["files", { mqtt = "gateways/{sender}/{topic}" }]

[[route]]
name = "sparkplug"
categories = ["sparkplug"]
to = ["files", { mqtt = "{topic}" }]

[[route]]
name = "all"
to = ["files"]
)";
}

}  // namespace ph::fleet

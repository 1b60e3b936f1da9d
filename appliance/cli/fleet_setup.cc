#include "cli/fleet_setup.h"

#include <fmt/core.h>
#include <sys/mman.h>
#include <unistd.h>

#include "cli/config.h"
#include "cli/helper.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "codec/tar/tar.h"
#include "core/settings/address.h"
#include "host/archive/output_file.h"
#include "host/inventory/inventory.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/tls/pki.h"
#include "service/admin/config_api.h"
#include "service/admin/json_text.h"
#include "service/fleet/api.h"
#include "service/fleet/text.h"

namespace ph::cli {
namespace {

struct SetupOptions : NodeOptions {
  std::string names, name, directory = "-", file = "-";
  std::vector<std::string> addresses;
};

std::string fleet_archive(const host::FleetFiles& files, const std::string& prefix) {
  const auto now = static_cast<uint64_t>(to_unix_ms(io::wall_now()) / 1000);
  std::string out;
  for (const host::FleetFile& file : files) {
    out += tar::header({prefix + file.name, file.text.size(), file.mode, now});
    out.append(file.text).append(tar::padding(file.text.size()), '\0');
  }
  return out + tar::end();
}

std::optional<boost::json::object> setup_document(const NodeOptions& o, const std::string& target, int& code) {
  const auto answer = ask_node(o, {.target = target}, code);
  if (!answer) return std::nullopt;
  auto document = fleet::parse_document(*answer);
  if (!document) return code = report_error(kFailed, document.error()), std::nullopt;
  return std::move(*document);
}

/// Returns true if an earlier command with these options has made the node a manager.
bool is_set_up(const SetupOptions& o, const std::string& configuration) {
  if (!host::manages(configuration, o.names, o.addresses)) return false;
  const host::HelperAnswer own = perform_for(o.config, add_pki_actions, "pki.show", {}, -1);
  const auto* const names = own.document.if_contains("names");
  return std::ranges::all_of(o.addresses, [&](const std::string& address) {
    const auto parsed = settings::parse_host_port(address, false);
    return parsed && (parsed->host == text_field(own.document, "name") ||
                      (names && names->is_array() &&
                       std::ranges::count(names->get_array(), boost::json::value(parsed->host)) > 0));
  });
}

/// The node has no copy of the operator's keys, so a pipe gets an archive without files.
int print_repeated_setup(const SetupOptions& o, const std::string& node) {
  const std::string text =
      node + " manages the gateways " + o.names + " already; keep the directory of the first setup";
  if (o.directory != "-")
    return print_outcome(o, admin::json_text(boost::json::object{{"directory", o.directory}, {"node", node}}), false,
                         text);
  fmt::print(stderr, "{}\n", text);
  const auto written = hand_out({}, o.directory, {});
  return written ? kDone : report_error(kFailed, written.error());
}

int set_up_manager(const SetupOptions& o) {
  const bool piped = o.directory == "-";
  if (piped && (o.json || is_terminal()))
    return report_error(kInvalid, {"cli.bad_input", "name a directory for the keys, or pass the output to `tar -x`"});
  int code = kDone;
  const auto used = configuration_in_use(o, code);
  const auto senders = used ? setup_document(o, std::string(fleet::kGatewaysPath) + "?limit=1", code) : std::nullopt;
  if (!senders) return code;
  const std::string present = text_field(*used, "node");
  if ((o.name.empty() || o.name == present) && is_set_up(o, text_field(*used, "text")))
    return print_repeated_setup(o, present);
  const auto setup =
      host::plan_manager({.configuration = text_field(*used, "text"),
                          .directory = host::config_directory(o.config.empty() ? default_config() : o.config),
                          .node = present,
                          .new_name = o.name,
                          .names = o.names,
                          .addresses = o.addresses,
                          .has_senders = senders->contains("data") && senders->at("data") != boost::json::array()});
  if (!setup) return report_error(setup.error().code == io::pki_errors::failed ? kFailed : kInvalid, setup.error());
  if (const auto checked = perform_with_files(o, "config-diff", setup->for_node); checked.exit != kDone)
    return print(checked, o.json);
  const std::string& node = setup->node;
  // The keys go out first: a manager whose keys are lost is worse than keys without a manager.
  const std::string folder = piped ? "fleet-" + node.substr(0, 32) : o.directory;
  if (const auto written = hand_out(setup->for_operator, o.directory, folder + "/"); !written)
    return report_error(kFailed, written.error());
  if (auto applied = perform_with_files(o, "config-apply", setup->for_node); applied.exit != kDone) {
    applied.text += "\nIf the node has taken the change back, remove " + folder + " before another attempt.";
    return print(applied, o.json);
  }
  for (const std::string& bind : setup->plain_listeners)
    fmt::print(stderr,
               "warning: the listener at {} still takes passwords and messages without TLS; remove it if no client "
               "needs it\n",
               bind);
  if (o.json)
    return print_outcome(o, admin::json_text(boost::json::object{{"directory", folder}, {"node", node}}), true, {});
  fmt::print(piped ? stderr : stdout,
             "{0} manages the gateways {1}. Keep {2} secret and off the node, and store its spare.key offline.\n"
             "On each other node of a cluster: posthouse fleet configure < {2}/manager.toml\n"
             "Next: posthouse fleet invite NAME --address {3} --allow config,update,trust,diagnose > NAME.tar\n",
             node, o.names, folder, o.addresses.front());
  if (setup->own_routes)
    fmt::print(stderr, "note: {} keeps its routes, so it has got none to subscribers, and no grant for commands\n",
               node);
  return kDone;
}

int configure_fleet(const SetupOptions& o) {
  const auto addition = io::read_config_text(o.file);
  if (!addition) return report_error(kInvalid, addition.error());
  int code = kDone;
  const auto used = configuration_in_use(o, code);
  if (!used) return code;
  const auto text =
      host::with_fleet_tables(text_field(*used, "text"), *addition, o.file == "-" ? "standard input" : o.file);
  if (!text) return report_error(kInvalid, text.error());
  return print(perform_with_files(o, "config-apply", {{"posthouse.toml", *text}}), o.json);
}

}  // namespace

host::HelperAnswer perform_with_files(const NodeOptions& o, const std::string& action, const host::FleetFiles& files) {
  const std::string bytes = fleet_archive(files, {});
  const host::Descriptor body(::memfd_create("posthouse", MFD_CLOEXEC));
  if (!body.open() || ::pwrite(body.get(), bytes.data(), bytes.size(), 0) != static_cast<ssize_t>(bytes.size()))
    return {kFailed, fail_errno(host::kBadSetup, "memory", errno).error().to_string(), {}};
  return perform_for(o.config, add_config_actions, action, {}, body.get());
}

std::optional<boost::json::object> configuration_in_use(const NodeOptions& o, int& code) {
  if (o.socket.empty() || !o.config.empty())
    return setup_document(o, std::string(admin::kConfigsPath) + "/document", code);
  code = report_error(kInvalid, {"cli.bad_input", "--socket needs --config, which names the file to change"});
  return std::nullopt;
}

Result<> hand_out(const host::FleetFiles& files, const std::string& directory, const std::string& prefix) {
  if (directory != "-") return host::write_fleet_files(directory, files);
  PH_ASSIGN(const auto output, host::OutputFile::open("-"));
  return output->write(fleet_archive(files, prefix));
}

void add_setup_verbs(CLI::App& fleet, int& code) {
  const auto o = std::make_shared<SetupOptions>();
  CLI::App* setup = add_node_verb(fleet, o, code, "setup",
                                  "make this node the manager of a new fleet, and hand out its keys", set_up_manager);
  setup->add_option("DIR", o->directory, "directory for the keys; default: standard output, as a tar archive");
  add_name_argument(setup, "--names", o->names, "pattern for the names of the gateways, such as 'shop-*'");
  setup->add_option(
      "--name", o->name,
      "name for this node; default: its present one, or for a new appliance the first label of --address");
  setup->add_option("--address", o->addresses, "HOST:PORT of this node, as gateways reach it; may be repeated")
      ->required()
      ->allow_extra_args(false);
  add_node_verb(fleet, o, code, "configure", "merge manager.toml or relay.toml into the configuration", configure_fleet)
      ->add_option("FILE", o->file, "default: standard input");
}

}  // namespace ph::cli

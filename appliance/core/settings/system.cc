// The keys of [system], [[system.interface]] with its routes, and [[system.consumer]].
#include "core/settings/system.h"

#include "core/settings/key.h"
#include "core/settings/proxy.h"
#include "core/settings/rows.h"
#include "core/settings/schema.h"

namespace ph::settings {
namespace {

Key<System> proxy_key() {
  Key<System> key = text("proxy", &System::proxy, "HTTP proxy for the download of updates.");
  key.show = [](const System& row) { return row.proxy.empty() ? std::string() : in_quotes(without_login(row.proxy)); };
  return key;
}

constexpr uint32_t kMtuMin = 1280;  // IPv6 requires it
constexpr uint32_t kMtuMax = 9216;
constexpr uint32_t kVlanMax = 4094;
constexpr uint32_t kRouteMetricMax = 65535;

const Table<System>& system_table() {
  static const Table<System> table(
      "system", false,
      "The machine itself. Applied by the appliance image only; on other machines this table has no effect.",
      {
          text("hostname", &System::hostname,
               "Name of the machine. Default: `node.name`, the name from a hypervisor, or \"posthouse\".")
              .like("\"gw-17\""),
          texts("admin_keys", &System::admin_keys,
                "Public SSH keys of the administrators (user `admin`); one line each, without options. "
                "Keys that were imported at the first boot or added at the console stay valid.")
              .like("[\"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f anna\"]"),
          texts("ntp", &System::ntp,
                "Time servers, names or addresses. Default: those of DHCP, then those of the image.")
              .like("[\"ntp1.example.net\"]"),
          texts("dns", &System::dns,
                "Addresses of name servers, each with an optional name for DNS over TLS: \"9.9.9.9#dns.quad9.net\". "
                "Default: those of DHCP.")
              .like("[\"192.0.2.53\"]"),
          proxy_key().like("\"http://proxy.example.net:3128\""),
          texts("ca_certificates", &System::ca_certificates,
                "Certificates (PEM) of further authorities that are trusted for the download of updates, for example "
                "that of a proxy.")
              .like("[]"),
          choice<System, DiskEncryption, DiskEncryption>(
              "encrypt", &System::encrypt, {{"none", DiskEncryption::none}, {"tpm2", DiskEncryption::tpm2}},
              "Encryption of the data partition. `tpm2`: the TPM of this machine keeps the key, and the console shows "
              "a recovery key. Only the configuration that the first start imports has an effect, and the one that a "
              "start after `posthouse reset all` imports. It needs an image that was built with --secure-boot."),
          duration("uplink_check", &System::uplink_check, 100ms, 10min,
                   "Interval of the checks of the preferred uplink, if an interface has a `metric`. Three failures "
                   "cause a failover, and six successes a failback."),
      },
      {"interface", "consumer"});
  return table;
}

const Table<Interface>& interface_table() {
  static const Table<Interface> table(
      "system.interface", true,
      "A network interface. Without any such table, every Ethernet port is configured by DHCP and router "
      "advertisements.",
      {
          text("name", &Interface::name,
               "Name of the device, like \"enp1s0\", or of the VLAN or bond to create. Either `name` or `mac` is "
               "required.")
              .like("\"enp1s0\""),
          text("mac", &Interface::mac, "MAC address of the device, instead of its name.").like("\"52:54:00:12:34:56\""),
          flag("dhcp", &Interface::dhcp, "Request addresses by DHCP. Default: true if `addresses` is not set.")
              .like("true"),
          texts("addresses", &Interface::addresses, "Fixed addresses, each with the length of its network prefix.")
              .like("[\"192.0.2.10/24\", \"2001:db8::10/64\"]"),
          text("gateway", &Interface::gateway, "IPv4 address of the default gateway.").like("\"192.0.2.1\""),
          text("gateway6", &Interface::gateway6,
               "IPv6 address of the default gateway. Default: from router advertisements.")
              .like("\"fe80::1\""),
          integer(
              "metric", &Interface::metric, 1, kRouteMetricMax,
              "Metric of the routes, also of those from DHCP. It enables failover: traffic uses the default gateway "
              "with the lowest metric that reaches an upstream. Default: 0 for `gateway`, 1024 for DHCP and IPv6.")
              .like("100"),
          flag("on_link", &Interface::on_link,
               "Accept gateways outside of the networks of `addresses`. Default: true for an address with /32 or /128.")
              .like("true"),
          integer("mtu", &Interface::mtu, kMtuMin, kMtuMax,
                  "Maximum packet size in bytes. Default: that of the device.")
              .like("1500"),
          integer("vlan", &Interface::vlan, 1, kVlanMax, "VLAN id (802.1Q). The interface is created on `parent`.")
              .like("20"),
          text("parent", &Interface::parent,
               "Name or MAC address of the interface that carries the VLAN; it has a table of its own.")
              .like("\"enp1s0\""),
          texts("bond", &Interface::bond, "Names or MAC addresses of the devices that form this bond.")
              .like("[\"enp3s0\", \"enp4s0\"]"),
          choice<Interface, BondMode, BondMode>("bond_mode", &Interface::bond_mode,
                                                {{"active-backup", BondMode::active_backup},
                                                 {"802.3ad", BondMode::lacp},
                                                 {"balance-rr", BondMode::balance_rr},
                                                 {"balance-xor", BondMode::balance_xor}},
                                                "How the bond distributes packets. All modes except active-backup need "
                                                "a switch that is configured for them."),
      },
      {"route"});
  return table;
}

const Table<StaticRoute>& static_route_table() {
  static const Table<StaticRoute> table(
      "system.interface.route", true, "A static IP route over this interface.",
      {
          text("to", &StaticRoute::to, "Destination network, or one address.").like("\"10.20.0.0/16\"").needed(),
          text("via", &StaticRoute::via, "Address of the router. Default: the destination is on the link.")
              .like("\"192.0.2.2\""),
          integer("metric", &StaticRoute::metric, 1, kRouteMetricMax,
                  "Of two routes to one destination, the lower metric wins. Default: that of the interface.")
              .like("100"),
      });
  return table;
}

const Table<ConsumerKeys>& consumer_keys_table() {
  static const Table<ConsumerKeys> table(
      "system.consumer", true,
      "SSH keys that log in as the user `consumer`. They may read the events of their categories, and nothing else. "
      "On other machines than the appliance, the node gives these rights to the local user of that name.",
      {
          text("name", &ConsumerKeys::name, "Name of these keys. The named consumers that they make belong to it.")
              .like("\"billing\"")
              .needed(),
          texts("keys", &ConsumerKeys::keys, "Public SSH keys; one line each, without options.")
              .like("[\"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIB8eHRwbGhkYFxYVFBMSERAPDg0MCwoJCAcGBQQDAgEA billing\"]")
              .needed(),
          texts("categories", &ConsumerKeys::categories, "Patterns for the categories that they may read.")
              .like("[\"clicks\", \"payments_*\"]")
              .needed(),
      });
  return table;
}

}  // namespace

std::vector<TableInfo> system_tables() {
  return {system_table().info(), interface_table().info(), static_route_table().info(), consumer_keys_table().info()};
}

void write_system(const System& from, std::string& out) {
  system_table().write(from, out);
  for (const Interface& own : from.interfaces) {
    interface_table().write(own, out);
    static_route_table().write(own.routes, out);
  }
  consumer_keys_table().write(from.consumers, out);
}

void read_system(const Value& table, System& into, Diagnostics& out) {
  system_table().read(table, into, out);
  read_rows(table, "interface", interface_table(), into.interfaces, out);
  for (size_t i = 0; i < into.interfaces.size(); ++i)
    read_rows(table.find("interface")->value.items[i], "route", static_route_table(), into.interfaces[i].routes, out);
  read_rows(table, "consumer", consumer_keys_table(), into.consumers, out);
}

}  // namespace ph::settings

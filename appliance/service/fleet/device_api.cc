#include "service/fleet/device_api.h"

#include <set>

#include "base/base64.h"
#include "base/mask.h"
#include "base/name.h"
#include "codec/json/read.h"
#include "service/admin/columns.h"
#include "service/admin/list_page.h"
#include "service/fleet/api_parts.h"
#include "service/fleet/device_list.h"
#include "service/fleet/records.h"
#include "service/fleet/rollout_api.h"

namespace ph::fleet {
namespace {

using admin::Column;

constexpr size_t kDevicePageMax = 1000;  // bounds the time for which a request occupies the loop
constexpr const char* kDevicesNeedManager = "this node does not manage a fleet; ask the manager";

constexpr Column<ListedDevice> kDeviceColumns[] = {
    {"gateway", "string", "", PH_VALUE(row.gateway)},
    {"name", "string", "Its user name.", PH_VALUE(row.name)},
    {"credential", "string?", R"("certificate" or "password"; null: the manager does not know it.)",
     PH_VALUE(admin::text_or_null(row.credential))},
    {"state", "online|offline|unknown|revoked", "", PH_VALUE(kDeviceStateNames.at(static_cast<size_t>(row.state)))},
    {"since_at", "string?", "", PH_VALUE_IF(row.since != 0, time_text(row.since))},
    {"reason", "string?", "Why it is offline.", PH_VALUE(admin::text_or_null(row.reason))},
    {"overdue", "boolean", "It has been offline for too long.", PH_VALUE(row.overdue)},
    {"pending", "boolean", "The gateway has not confirmed its last change.", PH_VALUE(row.pending)},
    {"trouble", "string?", "Why the gateway has refused a change.", PH_VALUE(admin::text_or_null(row.trouble))},
};

constexpr Column<AddedDevices> kAddedDeviceColumns[] = {
    {"changed", "boolean", "", PH_VALUE(row.added > 0)},
    {"added", "integer", "New, replaced, or signed for another key.", PH_VALUE(row.added)},
    {"unchanged", "integer", "", PH_VALUE(row.unchanged)},
    {"revoked", "integer", "They stay revoked.", PH_VALUE(row.revoked)},
    {"revoked_names", "string[]", "The first 100, as GATEWAY/NAME.", PH_VALUE(row.revoked_names)},
    {"conflicting", "integer", "They keep another credential.", PH_VALUE(row.conflicting)},
    {"conflicting_names", "string[]", "", PH_VALUE(row.conflicting_names)},
};

struct RevokedDevice {
  std::string name;
  uint64_t gateways = 0;
  uint64_t changed = 0;
};

constexpr Column<RevokedDevice> kRevokedDeviceColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"gateways", "integer", "At how many it is revoked.", PH_VALUE(row.gateways)},
    {"changed", "boolean", "false: it was revoked before.", PH_VALUE(row.changed > 0)},
};

void refuse_device_change(const http::ExchangePtr& exchange, const Error& error) {
  admin::respond_to_change(exchange, 200, {})(std::unexpected(error));
}

/// Without `unlisted`, a typing error must not look like a success.
std::vector<std::string> gateways_of_device(const DeviceDesk& desk, const std::string& mask, const std::string& name,
                                            bool unlisted) {
  const table::TableStore& tables = desk.parts().tables;
  std::set<std::string> out;
  for (const std::string& gateway : gateways_with_devices(desk, mask))
    if (unlisted || desk.book().log(gateway).devices.contains(name) || tables.find(seen_device_key(gateway, name)))
      out.insert(gateway);
  for (const ByteView prefix : {kEnrolmentPrefix, kPlanPrefix})
    for (const auto& [key, row] : unlisted ? tables.scan(prefix) : table::RowRange{})
      if (mask_matches(mask, ByteView(key).substr(prefix.size()))) out.insert(key.substr(prefix.size()));
  return {out.begin(), out.end()};
}

// --- the list

bool is_in_state(const ListedDevice& device, const std::string* state) {
  if (!state) return true;
  if (*state == "pending") return device.pending;
  return *state == "overdue" ? device.overdue : *state == kDeviceStateNames.at(static_cast<size_t>(device.state));
}

void list_devices(const http::ExchangePtr& exchange, const DeviceApi& api, admin::PageEnds& ends) {
  const http::Query& query = exchange->query();
  const std::string *const state = query.find("state"), *const gateways = query.find("gateway");
  if (state && *state != "pending" && *state != "overdue" && std::ranges::count(kDeviceStateNames, *state) == 0)
    return admin::refuse_request(exchange, "state is one of: online, offline, unknown, revoked, overdue, pending");
  if (gateways && gateways->size() > 128) return admin::refuse_request(exchange, "gateway is too long");
  if (gateways && is_name(*gateways) && gateways_of_device(api.desk, *gateways, {}, true).empty())
    return exchange->respond(404, admin::error_json("NOT_FOUND", "the fleet has no gateway " + *gateways));
  auto page = admin::read_page(query, kDevicePageMax);
  if (!page) return admin::refuse_request(exchange, std::string(page.error()));
  ends.recall(query, *page);
  const std::string mask = search_mask(query);
  const port::ListPosition after = page->after.value_or(port::ListPosition{});
  boost::json::array data;
  port::ListPosition last;  // its first two members are gateway and name
  bool more = false;
  for (const std::string& gateway : gateways_with_devices(api.desk, gateways ? *gateways : "*")) {
    if (more) break;
    if (gateway < after.client_id) continue;
    for_each_device(api.desk, gateway, [&](ListedDevice device) {
      if (more || (gateway == after.client_id && device.name <= after.mountpoint)) return;
      if (!api.has_manager() && device.state != DeviceState::revoked)  // it has only a copy of the book
        device = {.gateway = device.gateway, .name = device.name, .credential = device.credential};
      if (!is_in_state(device, state) || !mask_matches(mask, device.name)) return;
      if (page->skip > 0) return void(--page->skip);
      more = data.size() == page->rows_max;
      if (more) return;
      data.push_back(row_json(kDeviceColumns, device));
      last = {gateway, std::string(device.name), {}};
    });
  }
  boost::json::object meta =
      admin::page_meta(query, ends, page->rows_max, std::nullopt, more ? std::optional(last) : std::nullopt);
  exchange->respond(200, admin::json_text(boost::json::object{{"data", std::move(data)}, {"meta", std::move(meta)}}));
}

// --- changes

/// Safety does not depend on this check, because each gateway verifies the signature with its own keys. So it spares
/// the thread of the jobs all signatures but the first.
Result<DeviceBundle> checked_devices(const std::string& body, const Verify& verify) {
  const std::string text = text_field(parse_object_or_empty(body), "devices");
  auto bundle = peer::unpack<DeviceBundle>(security::base64_decode(text).value_or(""));
  if (!bundle || bundle->batches.empty())
    return fail(kBadDevices, "the input is no complete output of `posthouse fleet devices add`, `import` or `sign`");
  for (const SignedDevices& each : bundle->batches)
    PH_TRY(read_devices(each, &each == bundle->batches.data() ? verify : nullptr));
  return std::move(*bundle);
}

void add_devices(const http::ExchangePtr& exchange, const DeviceApi& api) {
  if (!api.has_manager()) return admin::refuse_request(exchange, kDevicesNeedManager);
  const auto check = [body = exchange->body(), keys = api.plan_keys(), &crypto = api.crypto] {
    return checked_devices(body, keys.empty() ? Verify() : plan_verifier(crypto, keys));
  };
  api.desk.parts().jobs.run("operator", check, [exchange, &desk = api.desk](Result<DeviceBundle> bundle) {
    if (!bundle) return admin::refuse_request(exchange, bundle.error().detail);
    desk.add(std::move(*bundle), [exchange](const Result<AddedDevices>& sum) {
      if (!sum) return refuse_device_change(exchange, sum.error());
      if (sum->added > 0) log_info("devices_added", {{"devices", sum->added}, {"by", exchange->caller().name}});
      exchange->respond(200, row_text(kAddedDeviceColumns, *sum));
    });
  });
}

void revoke_device(const http::ExchangePtr& exchange, const DeviceApi& api) {
  if (!api.has_manager()) return admin::refuse_request(exchange, kDevicesNeedManager);
  const std::string &mask = exchange->parameter("gateway"), &name = exchange->parameter("name");
  if (!is_name_mask(mask) || !is_name(name))
    return admin::refuse_request(exchange, "the names of gateway and device have " + std::string(kNameRule));
  const std::string* const flag = exchange->query().find("unlisted");
  const bool unlisted = flag && *flag == "true";
  std::vector<std::string> gateways = gateways_of_device(api.desk, mask, name, unlisted);
  if (gateways.empty() && (unlisted || gateways_of_device(api.desk, mask, name, true).empty()))
    return refuse_device_change(exchange, {access::errors::not_found, "gateway " + mask});
  if (gateways.empty())
    return exchange->respond(404, admin::error_json("NOT_FOUND", "the list of " + mask + " has no device " + name +
                                                                     "; for a local user or a certificate of `pki "
                                                                     "issue`, add --unlisted"));
  const size_t count = gateways.size();
  api.desk.revoke(std::move(gateways), name, [exchange, mask, name, count](const Result<uint64_t>& changed) {
    if (!changed) return refuse_device_change(exchange, changed.error());
    if (*changed > 0) log_info("device_revoked", {{"gateway", mask}, {"name", name}, {"by", exchange->caller().name}});
    exchange->respond(200, row_text(kRevokedDeviceColumns, {name, count, *changed}));
  });
}

}  // namespace

void add_device_routes(http::Router& router, const DeviceApi& api) {
  using http::ExchangePtr;
  router.get(kDevicesPath,
             [api, ends = std::make_shared<admin::PageEnds>()](const ExchangePtr& e) { list_devices(e, api, *ends); },
             {.summary = "Lists the devices of the gateways, with their presence.",
              .query = admin::page_query({{"gateway", "string", "A name, or a pattern."},
                                          {"search", "string", "A part of the device's name, or a pattern."},
                                          {"state", "string", R"(A state, "overdue" or "pending".)"}}),
              .response = fields_of(kDeviceColumns),
              .shape = http::Shape::page});
  router.add({"POST",
              kDevicesPath,
              http::Role::administrator,
              [api](const ExchangePtr& e) { add_devices(e, api); },
              {.summary = "Adds devices that the operator has signed.",
               .body = {{"schema", "integer", ""},
                        {"devices", "string", "From `posthouse fleet devices add`, `import` or `sign`."}},
               .response = fields_of(kAddedDeviceColumns)},
              kBundleMax / 2 * 3});
  router.add({"DELETE",
              std::string(kDevicesPath) + "/{gateway}/{name}",
              http::Role::administrator,
              [api](const ExchangePtr& e) { revoke_device(e, api); },
              {.summary = "Revokes a device at a gateway, or at all that match a pattern.",
               .query = {{"unlisted", "boolean", "true: also a name that is not in the list, such as a local user."}},
               .response = fields_of(kRevokedDeviceColumns)}});
}

Result<std::string> device_list_text(std::string_view document) {
  return admin::table_text<kDeviceColumns>(document,
                                           {{"gateway", "gateway"},
                                            {"name", "device"},
                                            {"credential", "credential"},
                                            {"state", "state"},
                                            {"since_at", "since"},
                                            {"reason", "reason"},
                                            {"pending", "pending"},
                                            {"trouble", "trouble"}},
                                           "no devices");
}

}  // namespace ph::fleet

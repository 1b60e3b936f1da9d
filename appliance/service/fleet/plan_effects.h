// PlanEffects: finds the effects of a template that its diff does not show: the credentials that no revert brings back,
// and the topics that this datacenter will refuse.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "core/fleet/course.h"
#include "core/settings/document.h"
#include "service/fleet/records.h"

namespace ph::fleet {

class PlanEffects {
 public:
  /// `fresh`: documents that the tables lack. Both outlive this object.
  PlanEffects(const table::TableStore& tables, const std::vector<Document>& fresh) : tables_(tables), fresh_(fresh) {}

  /// Returns texts that the names of gateways can follow. `granted`: receiver.peer.topics for this one.
  std::vector<std::string> warnings(const Course& course, const Plan& plan, const std::vector<std::string>& granted);

 private:
  settings::Value filled(const Plan& plan);

  const table::TableStore& tables_;
  const std::vector<Document>& fresh_;
  std::map<std::string, settings::Value> templates_;  // by digest
};

}  // namespace ph::fleet

// Carries the access rules of a configuration into one that an older release reads. Pure.
//
// After a rollback of the system, the older release starts with the last revision that it can read. If an operator has
// added one key of the newer release and then a deny rule, that revision lacks both. So it gets the present form of all
// that decides about access or redacts, without the keys that the older release would refuse.
#pragma once

#include <string>
#include <string_view>

#include "host/revisions/features.h"

namespace ph::host {

/// Returns `earlier` itself if it has these rules already. Otherwise the result has no comments, and may be invalid,
/// for example if a later listener uses the port of an earlier receiver.
std::string with_access_of(const std::string& earlier, std::string_view present, std::string_view version,
                           Features table);

}  // namespace ph::host

// Recognizes the digests that the agents of releases 0.2.0 to 0.5.0 have stored without a copy of their text
// (planned_texts.h).
//
// Such a release wrote the file of a plan and the input of its digest with the same function, one line for each key.
// So the file shows the names and the order of that release, and the input is a selection of its lines. Pure.
#pragma once

#include <string>
#include <vector>

namespace ph::host {

/// Returns true if the release that has written `text` made this digest of its keys. `keep` is fleet.keep.
bool has_old_digest(const std::string& text, const std::vector<std::string>& keep, const std::string& digest);

}  // namespace ph::host

// Connects the copies of the receivers' dead letters (service/link/letter_copies.h) with the storage and the settings.
#pragma once

#include <string>
#include <vector>

#include "core/settings/settings.h"
#include "node/ports.h"
#include "node/storage.h"
#include "service/link/letter_copies.h"

namespace ph::node {

/// `ports` and `storage` must outlive the upstream.
relay::LetterCopies::Options letter_options(std::string upstream, std::vector<port::EventSource*> sources,
                                            const Ports& ports, Storage& storage);

/// Gives the copies of a link that the configuration no longer has to the only link of their route. Without one, they
/// are given up: another upstream may lead to a site that must not have these events. Errors: of the store.
Result<> hand_over_letter_copies(const settings::Settings& settings, port::KeyedStore& store);

}  // namespace ph::node

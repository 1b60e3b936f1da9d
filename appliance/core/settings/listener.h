// The keys of [[listener]].
#pragma once

#include "core/settings/key.h"
#include "core/settings/listener_settings.h"

namespace ph::settings {

const Table<Listener>& listener_table();

}  // namespace ph::settings

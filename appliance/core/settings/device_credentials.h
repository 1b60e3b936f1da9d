// The credentials with which devices log in: passwords, pre-shared keys and the tokens of inputs, in a configuration
// and in the files that it names. Pure.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/settings/document.h"

namespace ph::settings {

/// Returns the text of a file; empty if it is unreadable.
using ReadNamedFile = std::function<std::string(const std::string& path)>;

struct DeviceCredential {
  std::string username;  // empty for a token
  std::string secret;
};
/// By labels for people, such as "user till-1" or "token till-1 of input sales". Disabled users are left out.
using DeviceCredentials = std::map<std::string, DeviceCredential>;

DeviceCredentials device_credentials(Value root, const ReadNamedFile& read);
/// Returns the labels of the credentials that `after` lacks, or has with another secret.
std::vector<std::string> ended_credentials(const DeviceCredentials& before, const DeviceCredentials& after);
/// Return the paths of the files with passwords or pre-shared keys, and of the revocation lists of listeners.
std::vector<std::string> credential_files(Value root);
std::vector<std::string> revocation_files(Value root);

struct CredentialChange {
  std::set<std::string> labels;
  DeviceCredentials present;
  std::string unknown_secret;  // random, and hexadecimal
  ReadNamedFile read;
  /// Stores the changed text of a file under another name, and returns that.
  std::function<Result<std::string>(const std::string& path, const std::string& text)> write;
};
/// Gives each credential with one of the labels its present secret, or ends it if there is none. It adds no credential.
/// Returns true if `root` has changed.
Result<bool> change_credentials(Value& root, const CredentialChange& change);

}  // namespace ph::settings

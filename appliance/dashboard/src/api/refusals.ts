// Turns the errors of the API into sentences. Its messages name the members of a request, which no form shows.
import { t } from "../texts";

const BY_CODE: Record<string, string> = {
  ALREADY_EXISTS: t.nameTaken,
  BAD_PASSWORD: t.badPassword,
  BAD_SETUP_CODE: t.badSetupCode,
  BAD_USERNAME: t.badAccountName,
  BAD_USERNAME_OR_PWD: t.badCredentials,
  CLIENTID_NOT_FOUND: t.clientGone,
  CONFIGURED: t.inConfiguration,
  CONFIRMATION_PENDING: t.otherTrial,
  LAST_ADMINISTRATOR: t.lastAdministrator,
  NODE_UNREACHABLE: t.noResponse,
  NOTHING_PENDING: t.trialOver,
  STALE_BASE: t.staleBase,
  TOO_MANY_FAILURES: t.tooManyFailures,
};

/** The first match applies. */
const BY_MESSAGE: [RegExp, string][] = [
  [/^who: no IP address/, t.badAddress],
  [/^who: no network|^ipaddress is no/, t.badNetwork],
  [/^who: .*`literal`/, t.banLooksWrong],
  [/^who: the name is too long|^the description is too long/, t.tooLong],
  [/^topics contains an invalid filter|^topic is no valid topic filter/, t.badFilter],
  [/^no valid (user name|name of a key)/, t.badName],
  [/^categories is an array/, t.badCategories],
  [/^the role consumer needs categories|^only the role consumer has/, t.categoriesOfConsumers],
  [/ does not exist$|^no known gateway has the name|^no key has this name/, t.gone],
];

export function refusalText(status: number, { code = "", message = "" }: { code?: string; message?: string }): string {
  const known = BY_CODE[code] ?? BY_MESSAGE.find(([pattern]) => pattern.test(message))?.[1];
  return known ?? (status < 500 ? t.refusedBecause : t.failedBecause)(message.replace(/\.$/, "") || `HTTP ${status}`);
}

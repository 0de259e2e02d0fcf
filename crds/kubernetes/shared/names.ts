/** Name validation with Kubernetes' messages. Each rule returns the error, or undefined. */

const LABEL_RULE =
  "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"
const SERVICE_RULE =
  "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
const CONFIG_KEY_RULE =
  "a valid config key must consist of alphanumeric characters, '-', '_' or '.' (e.g. 'key.name',  or 'KEY_NAME',  or 'key-name', regex used for validation is '[-._a-zA-Z0-9]+')"
const ENV_RULE = "a valid environment variable name must consist only of printable ASCII characters other than '='"
const MAX_LABEL_LENGTH = 63
const MAX_NAME_LENGTH = 253

type Check = (name: string) => string | undefined

const rule =
  (pattern: RegExp, maxLength: number, message: string): Check =>
  (name) => {
    if (name.length > maxLength) return `must be no more than ${maxLength} characters`
    return pattern.test(name) ? undefined : message
  }

export const dnsLabel = rule(/^[a-z0-9]([-a-z0-9]*[a-z0-9])?$/, MAX_LABEL_LENGTH, LABEL_RULE)
export const serviceName = rule(/^[a-z]([-a-z0-9]*[a-z0-9])?$/, MAX_LABEL_LENGTH, SERVICE_RULE)
export const environmentName = rule(/^[ -<>-~]+$/, Number.POSITIVE_INFINITY, ENV_RULE)

/** ConfigMap and Secret keys, which become file names. */
export const configKey: Check = (name) => {
  if (name === '.' || name === '..') return `must not be '${name}'`
  if (name.startsWith('..')) return "must not start with '..'"
  return rule(/^[-._a-zA-Z0-9]+$/, MAX_NAME_LENGTH, CONFIG_KEY_RULE)(name)
}

/** Names of ports (IANA service names). */
export const portName: Check = (name) => {
  if (name.length > 15) return 'must be no more than 15 characters'
  if (!/^[-a-z0-9]+$/.test(name)) return 'must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)'
  if (!/[a-z]/.test(name)) return 'must contain at least one letter (a-z)'
  if (name.includes('--')) return 'must not contain consecutive hyphens'
  return /^-|-$/.test(name) ? 'must not begin or end with a hyphen' : undefined
}

/** Accepts any name, because the registry already checks that names are valid path segments. */
export const pathSegment: Check = () => undefined

const SUBDOMAIN = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/
const SUBDOMAIN_RULE =
  "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"

export function checkSubdomain(name: string): string | undefined {
  if (name.length > MAX_NAME_LENGTH) return 'must be no more than 253 characters'
  return SUBDOMAIN.test(name) ? undefined : SUBDOMAIN_RULE
}

const LABEL_VALUE_RULE =
  "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')"

function isLabelPart(text: string): boolean {
  return text.length <= MAX_PART && LABEL_PART.test(text)
}

export function checkLabelValue(value: string): string[] {
  if (value === '' || isLabelPart(value)) return []
  return rules(value.length > MAX_PART && TOO_LONG, !LABEL_PART.test(value) && LABEL_VALUE_RULE)
}

/** Validates a label key, annotation key or finalizer, and returns the errors. */
export function checkQualifiedName(key: string): string[] {
  const slash = key.indexOf('/')
  const hasValidPrefix = slash < 0 || checkSubdomain(key.slice(0, slash)) === undefined
  if (hasValidPrefix && isLabelPart(key.slice(slash + 1))) return []
  const parts = key.split('/')
  if (parts.length > 2) return [QUALIFIED_NAME_RULE]
  const [prefix, name = ''] = parts.length === 2 ? parts : [undefined, key]
  return rules(
    prefix === ''
      ? 'prefix part must be non-empty'
      : prefix && checkSubdomain(prefix) && `prefix part ${SUBDOMAIN_RULE}`,
    name === '' ? 'name part must be non-empty' : name.length > MAX_PART && `name part ${TOO_LONG}`,
    !LABEL_PART.test(name) && `name part ${NAME_RULE}`,
  )
}

const MAX_PART = 63
const TOO_LONG = `must be no more than ${MAX_PART} characters`
const LABEL_PART = /^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$/
const NAME_RULE =
  "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
const QUALIFIED_NAME_RULE = `a qualified name ${NAME_RULE} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')`

/** Keeps the messages of the violated rules. */
function rules(...all: readonly (string | false | undefined)[]): string[] {
  return all.filter((one): one is string => typeof one === 'string' && one !== '')
}

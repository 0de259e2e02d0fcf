/** Turns untrusted text into words of HAProxy's configuration. Pure. */
import { createHash } from 'node:crypto'

export const hashOf = (text: string): string => createHash('sha256').update(text).digest('hex').slice(0, 24)
export const hex = (text: string): string => Buffer.from(text).toString('hex').toUpperCase()

/** One word of the configuration, whatever `text` contains. */
export const word = (text: string): string =>
  text.replace(/[^\w/.:,;=%()[\]^*+?|@-]+/g, (run) => hex(run).replace(/../g, '\\x$&'))

export const section = (title: string, lines: readonly string[]): string =>
  `\n${title}\n${lines.map((line) => `  ${line}\n`).join('')}`

export const answer = (status: number, text: string): string =>
  `http-request return status ${status} content-type text/plain string "${status} ${text}\\n"`

/** The lines whose condition holds. */
export const when = (condition: unknown, ...lines: string[]): string[] => (condition ? lines : [])

/** The client's scheme, which a trusted proxy may have reported. */
export const IS_HTTPS = '{ var(txn.scheme) -m str https }'

/** nginx's variables, as expressions of HAProxy. */
const VARIABLES = new Map([
  ['scheme', 'var(txn.scheme)'],
  ['host', "req.fhdr(host),regsub('\\.?(:\\d*)?$',),lower"],
  ['best_http_host', 'req.fhdr(host)'],
  ['request_uri', 'pathq'],
  ['uri', 'path'],
  ['args', 'query'],
  ['query_string', 'query'],
  ['is_args', "query,regsub('.+','?')"],
  ['remote_addr', 'src'],
  ['binary_remote_addr', 'src'],
  ['namespace', 'be_name,field(1,:)'],
  ['service_name', 'be_name,field(3,:)'],
])
const VARIABLE = /\$(?:(\d)|\{(\w{1,64})\}|(\w{1,64}))/g

function expressionOf(variable: string): string | undefined {
  if (/^[1-9]$/.test(variable)) return `var(txn.capture${variable})`
  const [, kind, name = ''] = /^(http|cookie|arg)_(\w+)$/.exec(variable) ?? []
  if (kind === 'http') return `req.fhdr(${name.replaceAll('_', '-')})`
  return kind ? `${kind === 'arg' ? 'url_param' : 'req.cook'}(${name})` : VARIABLES.get(variable)
}

export const variablesOf = (template: string): string[] =>
  [...template.matchAll(VARIABLE)].map((match) => match[1] ?? match[2] ?? match[3] ?? '')

/** Whether `text` is printable ASCII without spaces, and all of its variables are known. */
export const isTemplate = (text: string): boolean =>
  /^[!-~]{1,2048}$/.test(text) && variablesOf(text).every(expressionOf)

/** Converts a valid template to a format string, not yet escaped by `word`. `converters` apply to each variable. */
export function format(template: string, converters = ''): string {
  return template
    .replaceAll('%', '%%')
    .replace(VARIABLE, (variable) => `%[${expressionOf(variablesOf(variable)[0] ?? '')}${converters}]`)
}

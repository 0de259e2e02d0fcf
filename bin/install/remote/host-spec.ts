/** A HOST argument: an SSH destination and its settings, as in `root@a,name=web-1,address=192.0.2.1,label=zone=a`. */

import { isIP } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { checkSubdomain } from '../../../crds/kubernetes/shared/names.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { addLabel, type Labels } from '../labels.ts'

export interface HostSpec {
  /** The SSH destination. */
  readonly target: string
  /** The machine's name, if it is not the host name. */
  readonly name: string | undefined
  /** The address at which the other hosts reach this one. Behind 1:1 NAT, none of its interfaces has it. */
  readonly address: string | undefined
  readonly labels: Labels
}

/** Unspecified, loopback and link-local addresses. */
const LOCAL_ADDRESS = /^(?:0\.|127\.|169\.254\.|::1?$|fe[89ab][\da-f]:)/i

/** Drops repeated arguments. Throws if one is invalid, or if a host is listed with different settings. */
export function parseHostSpecs(args: readonly string[]): HostSpec[] {
  const specs = new Map<string, HostSpec>()
  for (const spec of args.map(parseHostSpec)) {
    const earlier = specs.get(spec.target)
    if (earlier && !isDeepStrictEqual(earlier, spec))
      throw new Error(`${spec.target} is listed twice with different settings: list it once`)
    specs.set(spec.target, spec)
  }
  return [...specs.values()]
}

function parseHostSpec(text: string): HostSpec {
  const [target = '', ...settings] = text.split(',')
  try {
    if (target === '' || target.includes('='))
      throw new Error('expected [USER@]HOST, and then its settings after commas, without spaces')
    return settings.reduce(withSetting, { target, name: undefined, address: undefined, labels: {} })
  } catch (cause) {
    throw new Error(`invalid host "${text}": ${errorMessage(cause)}`, { cause })
  }
}

function withSetting(spec: HostSpec, setting: string): HostSpec {
  const { key, value } = splitAssignment(setting)
  if (value === undefined || (key !== 'name' && key !== 'address' && key !== 'label'))
    throw new Error(`"${setting}" is not name=NAME, address=IP or label=KEY=VALUE; separate hosts with spaces`)
  if (key === 'label') return { ...spec, labels: addLabel(value, spec.labels) }
  if (spec[key] !== undefined) throw new Error(`${key} is given twice`)
  const problem = key === 'name' ? checkSubdomain(value) : checkAddress(value)
  if (problem) throw new Error(`${key} "${value}": ${problem}`)
  return { ...spec, [key]: value }
}

function checkAddress(address: string): string | undefined {
  if (isIP(address) === 0) return 'expected an IP address, without a port or a prefix length'
  return LOCAL_ADDRESS.test(address) ? 'other hosts cannot reach this address' : undefined
}

function splitAssignment(text: string): { readonly key: string; readonly value?: string } {
  const at = text.indexOf('=')
  return at < 0 ? { key: text } : { key: text.slice(0, at), value: text.slice(at + 1) }
}

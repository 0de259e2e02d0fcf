/** Options that several commands share. */

import { InvalidArgumentError, Option } from 'commander'
import { parseRange, rangeText } from '../../../crds/subnet/ipv4-range.ts'
import { parseServiceRange } from '../../../crds/subnet/service-range.ts'
import { CONFIG_DIR, DATA_DIR, DEFAULT_DATA_DIR, USER_DATA_DIR } from '../../../lib/os/installation.ts'

export const configDirOption = () =>
  new Option('--config-dir <dir>', "directory for the machine's credentials").default(CONFIG_DIR)

/** The help names both defaults, so that the generated reference is the same for every user. */
export const dataDirOption = () =>
  new Option('--data-dir <dir>', 'data directory')
    .env('FLOTILLA_DATA_DIR')
    .default(DEFAULT_DATA_DIR, `${DATA_DIR} for root, otherwise ~/${USER_DATA_DIR}`)

export const serviceCidrOption = (description: string): Option =>
  new Option('--service-cidr <cidr>', description).argParser((text) => {
    try {
      return parseServiceRange(text).cidr
    } catch (error) {
      throw new InvalidArgumentError((error as Error).message)
    }
  })

export interface OutputOptions {
  readonly output?: string
}

export const jsonOutputOption = (): Option => new Option('-o, --output <format>', 'output format').choices(['json'])

/** The parser of a repeatable flag. */
export function appendFlagValue(value: string, earlier: readonly string[] = []): string[] {
  return [...earlier, value]
}

export function parsePort(text: string): number {
  if (!/^[1-9]\d{0,4}$/.test(text) || Number(text) > 65_535)
    throw new InvalidArgumentError('expected a port from 1 to 65535')
  return Number(text)
}

/** Leaves room for a few machines with a /24 each. A root Subnet with a `prefixLength` can be smaller. */
const MAX_POD_PREFIX_LENGTH = 22
const MIN_POD_PREFIX_LENGTH = 8

export function parsePodCidr(text: string): string {
  const range = parseRange(text)
  if (range && range.length >= MIN_POD_PREFIX_LENGTH && range.length <= MAX_POD_PREFIX_LENGTH) return rangeText(range)
  const sizes = `/${MIN_POD_PREFIX_LENGTH} to /${MAX_POD_PREFIX_LENGTH}`
  throw new InvalidArgumentError(`expected an IPv4 range of ${sizes} without host bits, such as 10.244.0.0/16`)
}

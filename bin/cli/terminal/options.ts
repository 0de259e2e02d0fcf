/** Options that several commands share. */
import { InvalidArgumentError, Option } from 'commander'
import { parseServiceRange } from '../../../crds/subnet/service-range.ts'
import { CONFIG_DIR, DEFAULT_DATA_DIR } from '../../../lib/os/installation.ts'

export const configDirOption = () =>
  new Option('--config-dir <dir>', "directory for the machine's credentials").default(CONFIG_DIR)

export const dataDirOption = () =>
  new Option('--data-dir <dir>', 'data directory').env('FLOTILLA_DATA_DIR').default(DEFAULT_DATA_DIR)

export const serviceCidrOption = (description: string): Option =>
  new Option('--service-cidr <cidr>', description).argParser((text) => {
    try {
      return parseServiceRange(text).cidr
    } catch (error) {
      throw new InvalidArgumentError((error as Error).message)
    }
  })

export const jsonOutputOption = (): Option => new Option('-o, --output <format>', 'output format').choices(['json'])

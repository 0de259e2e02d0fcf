/** Reads RAUC's system.conf. */
import { readFile } from 'node:fs/promises'

export interface RaucConfiguration {
  readonly path: string
  /** Undefined if the boot loader is not GRUB. */
  readonly grubenv: string | undefined
  readonly activatesInstalled: boolean
  /** Names of the slots that RAUC never writes, such as a rescue system. */
  readonly readOnlySlots: ReadonlySet<string>
  /** A handler of the host may modify a slot after it is written. */
  readonly hasPostInstallHandler: boolean
}

/** In RAUC's order of precedence. */
const PATHS = ['/etc/rauc/system.conf', '/run/rauc/system.conf', '/usr/lib/rauc/system.conf']
const DEFAULT_GRUBENV = '/boot/grub/grubenv'

/** Undefined if there is none. `at` translates a path on the machine. */
export async function readConfiguration(at: (path: string) => string): Promise<RaucConfiguration | undefined> {
  for (const path of PATHS) {
    const text = await readFile(at(path), 'utf8').catch(() => undefined)
    if (text !== undefined) return parseConfiguration(path, text)
  }
  return undefined
}

function parseConfiguration(path: string, text: string): RaucConfiguration {
  const values = new Map<string, string>()
  const readOnlySlots = new Set<string>()
  let section = ''
  for (const line of text.split('\n').map((each) => each.trim())) {
    const equals = line.indexOf('=')
    if (line.startsWith('[')) section = line.slice(1, -1)
    else if (equals > 0) {
      const [key, value] = [line.slice(0, equals).trim(), line.slice(equals + 1).trim()]
      values.set(`${section}/${key}`, value)
      if (key === 'readonly' && isTrue(value)) readOnlySlots.add(section.replace('slot.', ''))
    }
  }
  return {
    path,
    grubenv: values.get('system/bootloader') === 'grub' ? (values.get('system/grubenv') ?? DEFAULT_GRUBENV) : undefined,
    activatesInstalled: isTrue(values.get('system/activate-installed') ?? 'true'),
    readOnlySlots,
    hasPostInstallHandler: values.has('handlers/post-install'),
  }
}

function isTrue(value: string): boolean {
  return value === 'true' || value === '1'
}

/** The states of grubenv and the resulting boots. Real GRUB, the lab's boot loader and the agent must all agree. */
import { environmentBlock } from '../../../bin/os/host/grub-menu.ts'

export interface BootCase {
  readonly name: string
  /** Undefined if the file is empty, as after a power loss during a write. */
  readonly variables: Readonly<Record<string, string>> | undefined
  readonly expected: BootResult
}

export interface BootResult {
  /** The kernel arguments that describe the choice, such as `rauc.slot=B flotilla.trial`. */
  readonly args: string
  /** A_TRY and B_TRY afterward. */
  readonly tries: string
}

/** Slots are given as `OK.TRY`: `1.0` is good and untried. */
type Row = [name: string, order: string, a: string, b: string, boots: string, tries: string, more?: object]

const A = { PROVEN: 'A' }
const B = { PROVEN: 'B' }

const ROWS: readonly Row[] = [
  ['slot A of a new host', 'A B', '1.0', '0.0', 'A', '0 0', A],
  ['an activated slot B on trial', 'B A', '1.0', '1.0', 'B flotilla.trial', '0 1', A],
  ['an activated slot A on trial', 'A B', '1.0', '1.0', 'A flotilla.trial', '1 0', B],
  ['a slot on its second attempt', 'B A', '1.0', '1.1', 'B flotilla.trial', '0 2', A],
  ['a slot on its last attempt', 'B A', '1.0', '1.2', 'B flotilla.trial', '0 3', A],
  ['the proven slot after three attempts', 'B A', '1.0', '1.3', 'A', '0 3', A],
  ['the proven slot after the only attempt', 'B A', '1.0', '1.1', 'A', '0 1', { ...A, TRIES: '1' }],
  ['a slot on its ninth attempt', 'B A', '1.0', '1.8', 'B flotilla.trial', '0 9', { ...A, TRIES: '9' }],
  ['the proven slot after nine attempts', 'B A', '1.0', '1.9', 'A', '0 9', { ...A, TRIES: '9' }],
  ['a confirmed slot B without counting', 'B A', '1.0', '1.0', 'B', '0 0', B],
  ['a proven slot regardless of its attempts', 'A B', '1.3', '1.0', 'A', '3 0', A],
  ['the old slot while the first in order is being written', 'B A', '1.0', '0.0', 'A', '0 0', A],
  ['the other slot after a rollback', 'A B', '1.0', '0.0', 'A', '1 0', B],
  ['the first in order if none is proven', 'A B', '1.0', '1.0', 'A flotilla.trial', '1 0'],
  ['the fallback without a trial if none is proven', 'B A', '1.0', '1.3', 'A', '1 3'],
  ['the older slot when all attempts are used', 'B A', '1.3', '1.3', 'A', '0 0'],
  ['the only good slot when its attempts are used', 'B A', '0.0', '1.3', 'B', '0 0'],
  ['slot A if none is good', 'A B', '0.0', '0.0', 'A', '0 0'],
  ['the proven slot if none is good', 'A B', '0.0', '0.0', 'B', '0 0', B],
  ['the proven slot if the other has an invalid count', 'B A', '1.0', '1.x', 'A', '0 x', A],
  [
    'a slot within the default of an invalid limit',
    'B A',
    '1.0',
    '1.2',
    'B flotilla.trial',
    '0 3',
    { ...A, TRIES: '' },
  ],
  ['past a rescue slot in the order', 'R B A', '1.0', '1.0', 'B flotilla.trial', '0 1', A],
]

export const BOOT_TABLE: readonly BootCase[] = [
  ...ROWS.map(([name, ORDER, a, b, boots, tries, more]) => {
    const [A_OK = '', A_TRY = ''] = a.split('.')
    const [B_OK = '', B_TRY = ''] = b.split('.')
    const variables = { ORDER, A_OK, A_TRY, B_OK, B_TRY, ...more }
    return { name, variables, expected: { args: `rauc.slot=${boots}`, tries } }
  }),
  {
    name: 'slot A if grubenv is empty',
    variables: undefined,
    expected: { args: 'rauc.slot=A flotilla.grubenv=unreadable', tries: '' },
  },
]

export function grubenvOf({ variables }: Pick<BootCase, 'variables'>): string {
  return variables === undefined ? '' : environmentBlock(variables)
}

export function bootResult(cmdline: string, grubenv: string): BootResult {
  const tries = ['A', 'B'].flatMap((slot) => new RegExp(`^${slot}_TRY=(.*)$`, 'm').exec(grubenv)?.[1] ?? [])
  return { args: cmdline.slice(cmdline.indexOf('rauc.slot=')).trim(), tries: tries.join(' ') }
}

/** `flotilla cat`: prints stored units in the format of `systemctl cat`, without contacting machines. */
import type { Unit } from '../../../crds/unit/unit.ts'
import { withNewline } from '../../../lib/domain/manifests/unit-file.ts'
import { readUnit, unitNameOf } from '../../../lib/domain/operations/units/units.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'

export async function cat(session: Session, words: readonly string[], { output }: OutputOptions): Promise<void> {
  const { api, out, signal } = session
  const read = (word: string) => readUnit(api, unitNameOf(word), signal)
  if (output === 'json') {
    const units = await Promise.all(words.map(read))
    return await out.json(units.map(describeFiles))
  }
  for (const [at, word] of words.entries())
    await out.write(`${at > 0 ? '\n' : ''}${fileTexts(await read(word)).join('\n')}`)
}

function describeFiles({ metadata, spec }: Readonly<Unit>) {
  const dropIns = [...(spec.dropIns ?? [])].sort((one, other) => (one.name < other.name ? -1 : 1))
  return { name: metadata.name, file: spec.unitName ?? metadata.name, content: spec.content, dropIns }
}

/** The unit file, then its drop-ins in the order that systemd applies them. */
export function fileTexts(unit: Readonly<Unit>): string[] {
  const { name, file, content, dropIns } = describeFiles(unit)
  const title = file === name ? `# ${file}` : `# ${file} (unit/${name})`
  return [
    `${title}\n${withNewline(content)}`,
    ...dropIns.map((dropIn) => `# ${file}.d/${dropIn.name}\n${withNewline(dropIn.content)}`),
  ]
}

/** Line diff with context. */
import { useMemo } from 'preact/hooks'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { toYaml } from '../../../../lib/encoding/yaml.ts'
import { editableFields, inOrderOf } from './changes.ts'
import { diffParts } from './line-diff.ts'

const ELEMENTS = { ' ': 'span', '-': 'del', '+': 'ins' } as const

export function Diff({ before, after }: { readonly before: ApiObject; readonly after: ApiObject }) {
  const parts = useMemo(() => {
    const shown = editableFields(before)
    return diffParts(toYaml(shown), toYaml(inOrderOf(shown, editableFields(after))))
  }, [before, after])
  return (
    <div class="diff">
      {parts.map((lines, part) => (
        <pre key={part}>
          {lines.map(({ sign, text }, at) => {
            const Line = ELEMENTS[sign]
            return <Line key={at}>{`${sign} ${text}\n`}</Line>
          })}
        </pre>
      ))}
    </div>
  )
}

/** Line diff with context. */
import { useMemo } from 'preact/hooks'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { toYaml } from '../../../../lib/encoding/yaml.ts'
import { DiffLines } from '../components/diff-lines.tsx'
import { maskSecret } from '../objects/secrets.ts'
import { editableFields, inOrderOf } from './changes.ts'
import { diffParts } from './line-diff.ts'

export function Diff({ before, after }: { readonly before: ApiObject; readonly after: ApiObject }) {
  const parts = useMemo(() => {
    const shown = editableFields(maskSecret(before))
    return diffParts(toYaml(shown), toYaml(inOrderOf(shown, editableFields(maskSecret(after, before)))))
  }, [before, after])
  return (
    <div class="diff">
      {parts.map((lines, part) => (
        <DiffLines key={part} lines={lines.map(({ sign, text }) => sign + text)} />
      ))}
    </div>
  )
}

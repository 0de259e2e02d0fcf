/** The ConfigMaps, Secrets and claims that a pod refers to. */

export interface Reference {
  readonly kind: 'ConfigMap' | 'Secret' | 'PersistentVolumeClaim'
  readonly name: string
}

/** The fields of a pod spec that hold a reference, and the subfield with the name. */
const FIELDS = new Map<string, readonly [Reference['kind'], ...string[]]>([
  ['configMap', ['ConfigMap', 'name']],
  ['configMapRef', ['ConfigMap', 'name']],
  ['configMapKeyRef', ['ConfigMap', 'name']],
  ['secret', ['Secret', 'secretName', 'name']],
  ['secretRef', ['Secret', 'name']],
  ['secretKeyRef', ['Secret', 'name']],
  ['imagePullSecrets', ['Secret', 'name']],
  ['persistentVolumeClaim', ['PersistentVolumeClaim', 'claimName']],
])

/** Each object once. */
export function referencesOf(podSpec: unknown): Reference[] {
  const found = new Map<string, Reference>()
  const visit = (field: string, value: unknown): void => {
    if (typeof value !== 'object' || value === null) return
    const [kind, ...nameFields] = FIELDS.get(field) ?? []
    for (const [key, child] of Object.entries(value)) {
      if (kind && nameFields.includes(key)) found.set(`${kind}/${child}`, { kind, name: String(child) })
      else visit(Array.isArray(value) ? field : key, child)
    }
  }
  visit('', podSpec)
  return [...found.values()]
}

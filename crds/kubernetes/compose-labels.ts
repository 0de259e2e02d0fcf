/** Marks the objects that were generated from a Compose project. */

export const PROJECT_LABEL = 'flotilla.dev/compose-project'
/** On the pod of a `compose run`. */
export const ONE_OFF_LABEL = 'flotilla.dev/compose-one-off'
/** On the pods and objects of one service. Its value is the service's name as the file spells it. */
export const SERVICE_LABEL = 'app.kubernetes.io/name'
export const MANAGED_BY_LABEL = 'app.kubernetes.io/managed-by'
export const MANAGED_BY = 'flotilla-compose'
/** An annotation of pods, which tells a service's current ones from its earlier ones. */
export const CONFIG_HASH = 'flotilla.dev/compose-config-hash'
/** On a pod template: how often `--force-recreate` has replaced its pods. The hash does not cover it. */
export const RECREATION = 'flotilla.dev/compose-recreation'
/** Exists in every fleet and is empty, so it stands in for a namespace that must not be created before the checks. */
export const STAND_IN_NAMESPACE = 'kube-public'

interface LabeledObject {
  readonly metadata: { readonly labels?: Readonly<Record<string, string>> | undefined }
}

/** The Secret with the revision that `flotilla compose rollback` restores. */
export const HISTORY_SECRET = 'flotilla-compose-history'
/** On that Secret: the comma-separated images of the revision, which the server keeps. */
export const ROLLBACK_IMAGES = 'flotilla.dev/compose-rollback-images'

export function isComposeObject({ metadata }: LabeledObject): boolean {
  return metadata.labels?.[MANAGED_BY_LABEL] === MANAGED_BY
}

/** Excludes the objects of `compose run`, whose command must never run twice. */
export function isServiceObject(object: LabeledObject): boolean {
  return isComposeObject(object) && object.metadata.labels?.[ONE_OFF_LABEL] === undefined
}

/** Whether a selector matches only pods of Compose projects. Those of `flotilla expose service/NAME` do too. */
export function selectsComposePods(matchLabels: Readonly<Record<string, string>> | undefined): boolean {
  return matchLabels?.[MANAGED_BY_LABEL] === MANAGED_BY
}

/** An entry of a Machine's `status.preparedTemplates`. */
export function toTemplateKey(namespace: string, configHash: string): string {
  return `${namespace}/${configHash}`
}

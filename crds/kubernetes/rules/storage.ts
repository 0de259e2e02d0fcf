/** Ratcheted rules of PersistentVolume, PersistentVolumeClaim and StorageClass. */
import { checkLabelSelector, checkRequirement } from '../label-rules.ts'
import { checkSubdomain } from '../shared/names.ts'
import { distinct, type Json, mandatory, present, qualifiedName, type Rule, ruleTable, text } from './table.ts'

/** The empty name means "no class". */
const className = text((name) => (name === '' ? undefined : checkSubdomain(name)))

export const checkVolumeFields = ruleTable({
  'spec.storageClassName': className,
  'spec.local.path': present,
  'spec.hostPath.path': present,
  'spec.nodeAffinity.required': present,
  'spec.nodeAffinity.required.nodeSelectorTerms': present,
  'spec.nodeAffinity.required.nodeSelectorTerms[].matchExpressions[]': (path, expression) =>
    checkRequirement(path, expression as Json),
})

/** Charts write an empty source for "none". */
const sourceName: Rule = (path, name, source) => (source.kind ? present(path, name, source) : [])

export const checkClaimFields = ruleTable({
  'spec.selector': (path, selector) => checkLabelSelector(path, selector as Json | undefined),
  'spec.storageClassName': className,
  'spec.dataSource.name': sourceName,
  'spec.dataSourceRef.name': sourceName,
})

export const checkStorageClassFields = ruleTable({
  provisioner: (path, name, parent) => (name ? qualifiedName(path, String(name).toLowerCase(), parent) : []),
  'allowedTopologies[].matchLabelExpressions': distinct('key'),
  'allowedTopologies[].matchLabelExpressions[].key': qualifiedName,
  'allowedTopologies[].matchLabelExpressions[].values': mandatory(distinct()),
})

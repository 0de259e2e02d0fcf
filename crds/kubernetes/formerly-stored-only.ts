/** The kinds that version 0.1.0 stored without acting on them. The upgrade marks their objects inactive. */
import type { Kind } from '../kind/kind.ts'
import { MutatingWebhookConfiguration, ValidatingAdmissionPolicy, ValidatingWebhookConfiguration } from './admission.ts'
import { APIService } from './api-service.ts'
import { HorizontalPodAutoscaler } from './autoscaling.ts'
import { LimitRange, ResourceQuota } from './quota.ts'

export const FORMERLY_STORED_ONLY: readonly Kind[] = [
  MutatingWebhookConfiguration,
  ValidatingWebhookConfiguration,
  ValidatingAdmissionPolicy,
  ResourceQuota,
  LimitRange,
  HorizontalPodAutoscaler,
  APIService,
]

export * from '../../../controllers/diagnosis/explain/network-policy.ts'

apiVersion: v2
name: seachange
description: A replicated application server whose code, data layout and members can change while it serves
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.27.0-0"

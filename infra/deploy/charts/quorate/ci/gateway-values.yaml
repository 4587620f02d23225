gateway:
  enabled: true
  public: coordinator.example:8443
  tlsSecret: certificate
  service: {type: LoadBalancer, loadBalancerSourceRanges: [192.0.2.0/24]}
keyHolder: site:keys
networkPolicy:
  gatewayFrom: [{ipBlock: {cidr: 192.0.2.0/24}}]

cluster certificate csr --path ClusterCsr.csr

cluster certificate csr --path cluster.csr

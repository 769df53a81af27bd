means '--dir prod' '--dir region'

package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/cloudwatch"
	"github.com/aws/aws-sdk-go-v2/service/cloudwatch/types"
	"github.com/aws/smithy-go/transport/http"
)

// CloudWatch's client speaks CBOR, and reads only the member names of the model.
func readMetrics() {
	api := cloudwatch.NewFromConfig(must(config.LoadDefaultConfig(ctx)), func(options *cloudwatch.Options) {
		options.BaseEndpoint = aws.String(os.Getenv("AWS_ENDPOINT_URL_CLOUDHSM_V2"))
	})
	wanted := &cloudwatch.ListMetricsInput{MetricName: aws.String("HsmUsersAvailable")}
	listed := must(api.ListMetrics(ctx, wanted))
	for tries := 0; len(listed.Metrics) == 0; tries++ {
		expect(tries < 180, "no metric")
		time.Sleep(time.Second)
		listed = must(api.ListMetrics(ctx, wanted))
	}
	header := middleware.GetRawResponse(listed.ResultMetadata).(*http.Response).Header
	expect(header.Get("Content-Type") == "application/cbor", "%v", header)

	metric, period := listed.Metrics[0], aws.Int32(60)
	start, end := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	asked := &cloudwatch.GetMetricStatisticsInput{
		Namespace: metric.Namespace, MetricName: metric.MetricName, Dimensions: metric.Dimensions,
		StartTime: &start, EndTime: &end, Period: period, Statistics: []types.Statistic{types.StatisticMaximum},
	}
	point := must(api.GetMetricStatistics(ctx, asked)).Datapoints[0]
	expect(*point.Maximum > 0 && point.Timestamp.After(start) && point.Timestamp.Before(end), "%+v", point)
	data := must(api.GetMetricData(ctx, &cloudwatch.GetMetricDataInput{
		StartTime: &start, EndTime: &end, MetricDataQueries: []types.MetricDataQuery{{
			Id: aws.String("users"), MetricStat: &types.MetricStat{Metric: &metric, Period: period, Stat: aws.String("Maximum")},
		}},
	})).MetricDataResults[0]
	expect(data.Values[0] > 0 && data.Timestamps[0].After(start), "%+v", data)

	asked.Period = aws.Int32(7)
	_, err := api.GetMetricStatistics(ctx, asked)
	var invalid *types.InvalidParameterValueException
	expect(errors.As(err, &invalid) && invalid.ErrorMessage() != "", "%v", err)
	fmt.Println("metrics in CBOR")
}
